groups:
  - name: halocksmith
    # Rules that give advice about locks skip the locks of rate limiters, where long queues and long calls are normal.
    rules:
      # The longest hold that ended without an error
      - record: halocksmith:hold_duration:max
        expr: histogram_quantile(1, sum by (le, halocksmith_lock_name) (halocksmith_hold_duration_bucket{error_type="", halocksmith_rate_limit_lock=""}))

      - alert: LockHeldLong
        expr: |
          topk by (halocksmith_lock_name) (1, halocksmith_hold_age{halocksmith_lock_name!~".*leader.*", halocksmith_rate_limit_lock=""}) > 60
          unless on (halocksmith_lock_name)
            max by (halocksmith_lock_name) (halocksmith_hold_age{halocksmith_rate_limit_lock=""})
              <= 2 * max_over_time(halocksmith:hold_duration:max[7d])
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: Lock {{ $labels.halocksmith_lock_name }} has been held for {{ humanizeDuration $value }}{{ with $labels.instance }} by {{ . }}{{ end }}
          description: >-
            This is more than twice the longest hold of the past week. Run `npx halocksmith ls --url URL` to see the holder and its waiters. If the holder is
            stuck, restart its process: the next waiter acquires the lock when the lease expires. Set `maxHoldMs` to limit the hold time.
            Locks that are listed with an owner do not cause this alert.

      - alert: LockWaitersGrow
        expr: |
          sum by (halocksmith_lock_name) (halocksmith_waiter_count{halocksmith_lock_name!~".*leader.*", halocksmith_rate_limit_lock=""}) > 10
          unless
            sum by (halocksmith_lock_name) (halocksmith_waiter_count{halocksmith_rate_limit_lock=""})
              <= 60 * sum by (halocksmith_lock_name) (rate(halocksmith_wait_duration_count{error_type="", halocksmith_rate_limit_lock=""}[5m]))
          unless
            sum by (halocksmith_lock_name) (halocksmith_waiter_count{halocksmith_rate_limit_lock=""})
              <= 2 * sum by (halocksmith_lock_name) (halocksmith_waiter_count{halocksmith_rate_limit_lock=""} offset 1d)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} requests are waiting for lock {{ $labels.halocksmith_lock_name }}"
          description: >-
            The queue would take more than a minute to drain, and is more than twice as long as it was a day ago. If the hold time has increased,
            find the cause. Otherwise the load exceeds what one holder can handle: use finer-grained locks. The hold time of a lock with an
            owner is not recorded: run `npx halocksmith ls --url URL` to see which workflow holds it.

      - alert: LockLost
        expr: |
          sum by (halocksmith_lock_name) (increase(halocksmith_losses_total{halocksmith_rate_limit_lock=""}[10m])) > 0
          or
          sum by (halocksmith_lock_name) (halocksmith_losses_total{halocksmith_rate_limit_lock=""} unless halocksmith_losses_total offset 10m) > 0
        labels:
          severity: critical
        annotations:
          summary: Lock {{ $labels.halocksmith_lock_name }} was lost while held
          description: >-
            Two processes may have been in the critical section concurrently, so check the data that they wrote. Look for a blocked event loop,
            and for a restart or failover of the store. After a restart or failover, the grace period has delayed the next holder,
            by 30 s unless `graceMs` is set.

      - alert: LockUnavailable
        expr: |
          sum(increase(halocksmith_wait_duration_count{error_type="LOCK_UNAVAILABLE"}[5m])) > 0
          or
          sum(halocksmith_wait_duration_count{error_type="LOCK_UNAVAILABLE"} unless halocksmith_wait_duration_count offset 5m) > 0
        labels:
          severity: critical
        annotations:
          summary: Lock requests are failing because the store is unreachable, rejects them, or is in a grace period
          description: >-
            Run `npx halocksmith doctor --url URL` to check connectivity and configuration. The LOCK_UNAVAILABLE errors in the application logs include the
            cause. A grace period follows a restart or failover of the store, and ends by itself.

      - alert: LockServerSlow
        expr: histogram_quantile(0.99, sum by (le) (rate(halocksmith_renewal_duration_bucket[5m]))) > 0.5
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The store takes {{ humanizeDuration $value }} to renew a lease
          description: >-
            Check the load on the store (`SLOWLOG` in Redis, `pg_stat_activity` in PostgreSQL), the network, and the application's event loop delay.

      - alert: LockServerSilent
        expr: max(max_over_time(halocksmith_renewal_age[5m])) > 15
        labels:
          severity: critical
        annotations:
          summary: A lock has not been renewed for {{ humanizeDuration $value }}
          description: >-
            A lock is lost when its lease expires, after 30 s unless `ttlMs` is set. Check that the store is reachable, and that the application is
            not blocking its event loop.
