#!/bin/bash
# Runs one of these functions in the guest: machines.sh FUNCTION [ARGUMENT…]. The server exports /run/export, and each client mounts it on /run/share.
set -eu

# add_client NAME NUMBER: a client has its own host name, boot ID, process IDs, mounts and network stack. So the kernel gives it its own
# connection, identity and caches. It reaches only the server, at the address $SERVER.
add_client() {
  local name=$1 pid
  mkfifo "/run/$name.ready"
  setsid unshare --uts --pid --mount --net --fork --mount-proc bash -c "echo >/run/$name.ready; while :; do sleep 9999; done" &>/dev/null &
  read -r <"/run/$name.ready"
  pid=$(grep -ls "^PPid:.$!\$" /proc/[0-9]*/status | cut -d/ -f3)
  echo "$pid 192.0.2.$(($2 * 4 + 1))" >"/run/$name.client"
  ip link add "$name" type veth peer name eth0 netns "$pid"
  ip address add "192.0.2.$(($2 * 4 + 1))/30" dev "$name"
  ip link set "$name" up
  cat /proc/sys/kernel/random/uuid >"/run/$name.boot-id"
  (on "$name" bash -ec "
    hostname $name
    mount --bind /run/$name.boot-id /proc/sys/kernel/random/boot_id
    ip address add 192.0.2.$(($2 * 4 + 2))/30 dev eth0
    ip link set eth0 up")
}

# on CLIENT COMMAND…
on() {
  local pid address
  read -r pid address <"/run/$1.client"
  SERVER=$address exec nsenter --target "$pid" --uts --pid --mount --net "${@:2}"
}

install_nfs() {
  /run/modprobe nfsd
  mount -t nfsd nfsd /proc/fs/nfsd
  mount -t tmpfs tmpfs /var/lib
  mkdir -p /run/rpcbind /var/lib/nfs/v4recovery
  touch /var/lib/nfs/{etab,rmtab}
  echo '/run/export 192.0.2.0/24(rw,sync,no_subtree_check,no_root_squash,fsid=0)' >/etc/exports
  rpcbind
  exportfs -r
  rpc.mountd
}

# The shortest grace period, instead of 90 seconds.
start_nfs() { rpc.nfsd --grace-time 10 --lease-time 10 4; }

# The server closes its connections, and forgets its clients' open files and its cache of replies.
stop_nfs() { rpc.nfsd 0; }

# mount_nfs OPTIONS, on a client. The root of NFS 4 is the export with fsid=0.
mount_nfs() {
  local path=/run/export
  [[ $1 != vers=4* ]] || path=/
  mount.nfs "$SERVER:$path" /run/share -n -o "$1"
}

# Samba's defaults, apart from its directories and a share for guests.
install_smb() {
  mkdir -p /run/samba /etc/samba
  mount -t tmpfs tmpfs /var/log
  mkdir /var/log/samba
  cat >/etc/samba/smb.conf <<EOF
[global]
$(printf '%s = /run/samba\n' {lock,state,cache,pid}' directory' 'private dir' 'ncalrpc dir')
load printers = no
map to guest = Bad User
guest account = root
[share]
path = /run/export
read only = no
guest ok = yes
EOF
}

start_smb() {
  smbd --daemon
  until [[ $(ss -Hltn 'sport = 445') ]]; do sleep 0.1; done
}

# The server and its process for each client are one process group.
stop_smb() {
  local group
  group=$(</run/samba/smbd.pid)
  kill -KILL -- "-$group"
  while kill -0 -- "-$group" 2>/dev/null; do sleep 0.1; done
  rm /run/samba/smbd.pid
}

# mount_smb OPTIONS, on a client
mount_smb() { mount -i -n -t cifs "//$SERVER/share" /run/share -o "ip=$SERVER,username=guest,password=,$1"; }

"$@"
