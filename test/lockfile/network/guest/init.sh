#!/bin/bash
# The first process of the guest kernel, whose root file system is the host's, read-only. The kernel's command line sets PACKAGES and NODE.
set -eu
echo "init has started"
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t tmpfs tmpfs /run
mkdir /run/{packages,guest,etc,export,share}
mount --bind "$PACKAGES" /run/packages
mount --bind "${0%/*}" /run/guest

export PATH=/run/packages/sbin:/run/packages/usr/sbin:/run/packages/bin:/run/packages/usr/bin:/usr/sbin:/usr/bin:/sbin:/bin
LD_LIBRARY_PATH=$(printf '%s:' /run/packages/{,usr/}lib/*-linux-*{,/samba})/run/packages/usr/lib
export LD_LIBRARY_PATH

# The servers need users and settings that the host does not have.
cp -a /etc/{ld.so.cache,alternatives} /run/packages/etc/{netconfig,services,protocols,rpc,mke2fs.conf} /run/etc
printf '%s\n' root:x:0:0::/:/bin/false _rpc:x:1:65534::/:/bin/false nobody:x:65534:65534::/:/bin/false >/run/etc/passwd
printf '%s\n' root:x:0: nogroup:x:65534: >/run/etc/group
printf '%s\n' '127.0.0.1 localhost server' >/run/etc/hosts
printf '%s: files\n' passwd group hosts services protocols rpc >/run/etc/nsswitch.conf
mount --bind /run/etc /etc

# The kernel asks this program for the modules that it needs.
mkdir -p /run/modules/lib
ln -s /run/packages/usr/lib/uml/modules /run/modules/lib/modules
printf '#!/bin/bash\nLD_LIBRARY_PATH=%s exec -a modprobe /run/packages/bin/kmod -d /run/modules "$@"\n' "$LD_LIBRARY_PATH" >/run/modprobe
chmod +x /run/modprobe
echo /run/modprobe >/proc/sys/kernel/modprobe

hostname server
ip link set lo up
mkfs.ext4 -q /dev/ubda
mount /dev/ubda /run/export

exec 3<>/dev/tty1
stty raw -echo <&3
# Not through `exec`, because this process must collect the orphans.
"$NODE" /run/guest/relay.mjs <&3 >&3
