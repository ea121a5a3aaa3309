# Alert rules for Warlock. docs/operating/alerts.md explains how to install them, and each alert.
# One job is one cluster, under any name. Test a change with:
#
#   promtool test rules tests/prometheus/alerts.test.yml
groups:
  - name: warlock
    rules:
      # The jobs that are clusters. A node that is down reports nothing, so a job stays one for as
      # long as it has targets, and for an hour after its last sample.
      - record: job:warlock_seen:group
        expr: |
          group by (job) (last_over_time(warlock_has_master[1h]))
          or (last_over_time(job:warlock_seen:group[1d]) and on (job) up)

      # The members with a problem. A node without a master is left out: it may be the one cut off.
      - record: job_member:warlock_trouble:group
        expr: |
          group by (job, member) (
            warlock_member_trouble_seconds and on (job, instance) warlock_has_master == 1
          )

      # Also fires when no node reports anything.
      - alert: WarlockNoMaster
        expr: job:warlock_seen:group unless on (job) warlock_has_master == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has no master"
          description: No node knows a master, or no node can be scraped.
          runbook: /usr/share/doc/warlock/docs/operating/alerts.md#warlocknomaster

      # In a rolling restart one member returns and the next leaves. That starts the 5m again.
      - alert: WarlockNoFailureToSpare
        expr: |
          max by (job) (warlock_failures_survived) == 0
          and on (job) max by (job) (warlock_voters) >= 3
          unless on (job) (
            count by (job) (last_over_time(job_member:warlock_trouble:group[2m])) > 1
            and on (job) (
              last_over_time(job_member:warlock_trouble:group[2m])
              unless job_member:warlock_trouble:group
            )
          )
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} survives no further failure"
          description: The cluster stops serving if one more voter fails.
          runbook: /usr/share/doc/warlock/docs/operating/alerts.md#warlocknofailuretospare

      - alert: WarlockDataDiffers
        expr: sum by (job) (increase(warlock_divergences_total[1h])) > 0
        labels: {severity: critical}
        annotations:
          summary: "The nodes of {{ $labels.job }} hold different data"
          description: A comparison of the nodes' digests failed in the last hour.
          runbook: /usr/share/doc/warlock/docs/operating/alerts.md#warlockdatadiffers

      - alert: WarlockWritesRefused
        expr: max by (job) (warlock_writes_refused) == 1
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} refuses writes"
          description: Disks or memory are full. Commands that need room get -OOM.
          runbook: /usr/share/doc/warlock/docs/operating/alerts.md#warlockwritesrefused

      - alert: WarlockCertificateExpiryImminent
        expr: warlock_certificate_expiry_seconds < 3 * 86400
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: >-
            Certificate {{ $labels.certificate }} of {{ $labels.instance }} is about to expire
          description: It has less than 3 days left, has expired, or is not valid yet.
          runbook: /usr/share/doc/warlock/docs/operating/alerts.md#warlockcertificateexpiryimminent

      - alert: WarlockMemberDown
        expr: job_member:warlock_trouble:group
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "n{{ $labels.member }} of {{ $labels.job }} is down or faulty"
          description: The member does not answer another node, or reports a fault.
          runbook: /usr/share/doc/warlock/docs/operating/alerts.md#warlockmemberdown

      - alert: WarlockMemberLagging
        expr: |
          max by (job) (warlock_members - warlock_members_up and warlock_is_master == 1) > 0
          unless on (job) job_member:warlock_trouble:group
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A member of {{ $labels.job }} is behind"
          description: The member answers, but has not caught up with the master.
          runbook: /usr/share/doc/warlock/docs/operating/alerts.md#warlockmemberlagging

      - alert: WarlockNodeNotScraped
        expr: up == 0 and on (job) (warlock_members_up == warlock_members)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} cannot be scraped"
          description: All members are up, but the metrics of this target are missing.
          runbook: /usr/share/doc/warlock/docs/operating/alerts.md#warlocknodenotscraped

      # increase() extrapolates, so that 3 failovers give a little more than 3.
      - alert: WarlockFrequentFailovers
        expr: round(sum by (job) (increase(warlock_failovers_total[15m]))) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} keeps losing its master"
          description: There were more than 3 unplanned elections in 15 minutes.
          runbook: /usr/share/doc/warlock/docs/operating/alerts.md#warlockfrequentfailovers

      - alert: WarlockSlowSyncs
        expr: histogram_quantile(0.99, rate(warlock_wal_fsync_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} is slow"
          description: The p99 of syncs of the write-ahead log is above 100 ms.
          runbook: /usr/share/doc/warlock/docs/operating/alerts.md#warlockslowsyncs

      # The replies of a single failover leave the 5m window before the alert fires.
      - alert: WarlockUnknownOutcomes
        expr: |
          sum by (job) (rate(warlock_proposals_unknown_total[5m]))
          / sum by (job) (rate(warlock_proposals_total[5m])) > 0.01
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Clients of {{ $labels.job }} get -UNKNOWN"
          description: More than 1% of the proposals end without a known outcome.
          runbook: /usr/share/doc/warlock/docs/operating/alerts.md#warlockunknownoutcomes

      # Every node counts the losses of the whole cluster.
      - alert: WarlockLocksLost
        expr: max by (job) (increase(warlock_locks_lost_total[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Clients of {{ $labels.job }} lose locks"
          description: A lock has ended without a release in the last 10 minutes.
          runbook: /usr/share/doc/warlock/docs/operating/alerts.md#warlocklockslost

      # A cache stays at its limit by design.
      - alert: WarlockMemoryHigh
        expr: |
          max by (job) (warlock_used_bytes / (warlock_memory_max_bytes > 0)) > 0.85
          unless on (job) warlock_evicts == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} is near its memory limit"
          description: The data takes more than 85% of the limit.
          runbook: /usr/share/doc/warlock/docs/operating/alerts.md#warlockmemoryhigh

      - alert: WarlockClockOff
        expr: abs(warlock_wall_clock_ahead_seconds) >= 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} is off"
          description: It differs from the cluster's time by a second or more.
          runbook: /usr/share/doc/warlock/docs/operating/alerts.md#warlockclockoff

      # The last line adds the label `user`. Memory has alerts of its own.
      - alert: WarlockLimitNearlyReached
        expr: |
          (warlock_limit_used{limit!="memory"} / warlock_limit_max >= 0.9)
          + ignoring (user) group_right () 0 * warlock_limit_largest_user
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is near its limit: {{ $labels.limit }}"
          description: "Nine tenths are used, most by {{ or $labels.user $labels.prefix }}."
          runbook: /usr/share/doc/warlock/docs/operating/alerts.md#warlocklimitnearlyreached

      - alert: WarlockFailedLogins
        expr: round(sum by (job) (increase(warlock_denials_total{reason="auth"}[5m]))) > 10
        labels: {severity: warning}
        annotations:
          summary: "Logins to {{ $labels.job }} fail"
          description: More than 10 logins failed in 5 minutes.
          runbook: /usr/share/doc/warlock/docs/operating/alerts.md#warlockfailedlogins

      # A node renews its built-in certificate with 30 days left, so that one stays quiet.
      - alert: WarlockCertificateExpiresSoon
        expr: warlock_certificate_expiry_seconds{certificate!="ca"} < 14 * 86400 >= 3 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Certificate {{ $labels.certificate }} of {{ $labels.instance }} expires soon"
          description: It has less than 14 days left.
          runbook: /usr/share/doc/warlock/docs/operating/alerts.md#warlockcertificateexpiressoon

      - alert: WarlockAuthorityExpiresSoon
        expr: min by (job) (warlock_certificate_expiry_seconds{certificate="ca"}) < 365 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The built-in CA of {{ $labels.job }} expires within a year"
          description: Every client needs the certificate of a new CA before then.
          runbook: /usr/share/doc/warlock/docs/operating/alerts.md#warlockauthorityexpiressoon

      # The most current archive counts: after a move to another store, the nodes report the old one
      # for a day.
      - alert: WarlockArchiveBehind
        expr: min by (job) (warlock_archive_lag_seconds) > 300
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The archive of {{ $labels.job }} is behind"
          description: The newest state that can be restored is more than 5 minutes old.
          runbook: /usr/share/doc/warlock/docs/operating/alerts.md#warlockarchivebehind

      # An archive that is behind has the alert above, or has been replaced.
      - alert: WarlockArchiveProblem
        expr: |
          max by (job, store) (warlock_archive_has_problem and warlock_archive_lag_seconds <= 300)
          == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The archiver of {{ $labels.job }} has a problem with {{ $labels.store }}"
          description: The archive is current, but `warlock-admin status` shows a problem.
          runbook: /usr/share/doc/warlock/docs/operating/alerts.md#warlockarchiveproblem

      # The nodes forget an archive when all of them restart, and a day after its last archiver has
      # stopped. So this reads the stored samples.
      - alert: WarlockArchiveMissing
        expr: |
          group by (job) (last_over_time(warlock_archive_lag_seconds[1d]))
          and on (job) warlock_has_master == 1
          unless on (job) warlock_archive_lag_seconds
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has no archiver any more"
          description: The cluster had an archive within the last day, and no node knows one now.
          runbook: /usr/share/doc/warlock/docs/operating/alerts.md#warlockarchivemissing

      # A node forgets its last backup when it restarts, so this reads the stored samples.
      # The offset keeps a cluster quiet in its first two days.
      - alert: WarlockNoRecentBackup
        expr: |
          job:warlock_seen:group
          and on (job) last_over_time(warlock_has_master[1d] offset 2d)
          unless on (job)
            time() - max_over_time(warlock_last_backup_timestamp_seconds[2d]) < 2 * 86400
          unless on (job) min_over_time(warlock_archive_lag_seconds[2d]) <= 300
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has no recent backup"
          description: No backup has succeeded for 2 days, and no archive has been current.
          runbook: /usr/share/doc/warlock/docs/operating/alerts.md#warlocknorecentbackup

      # The window bridges restarts. It also shows the old version for 5m after an upgrade.
      - alert: WarlockMixedVersions
        expr: count by (job) (group by (job, version) (last_over_time(warlock_build_info[5m]))) > 1
        for: 1d5m
        labels: {severity: warning}
        annotations:
          summary: "The nodes of {{ $labels.job }} run different versions"
          description: An upgrade has been unfinished for more than a day.
          runbook: /usr/share/doc/warlock/docs/operating/alerts.md#warlockmixedversions
