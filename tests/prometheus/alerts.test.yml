# Tests of the alert rules: promtool test rules tests/prometheus/alerts.test.yml
#
# Each check lists ALL alerts that fire, so it also shows that the others are quiet. The jobs a and
# b are two clusters. "1x9" is ten samples of 1, and "_x9" is nine missing ones.
rule_files: [../../config/prometheus/alerts.yml]
evaluation_interval: 1m
tests:
  - name: one of two clusters has no master
    interval: 1m
    input_series:
      - {series: 'warlock_has_master{job="a", instance="n1"}', values: 1 0x9}
      - {series: 'warlock_has_master{job="b", instance="n1"}', values: 1x60}
    promql_expr_test:
      - eval_time: 1m
        expr: &firing sum without (alertstate, severity) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 2m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="WarlockNoMaster", job="a"}'}
    alert_rule_test:
      - eval_time: 2m
        alertname: WarlockNoMaster
        exp_alerts:
          - exp_labels: {job: a, severity: critical}
            exp_annotations:
              summary: a has no master
              description: No node knows a master, or no node can be scraped.
              runbook: /usr/share/doc/warlock/docs/operating/alerts.md#warlocknomaster

  - name: all nodes are down, beside a job that is no cluster and a cluster that lost its targets
    interval: 1m
    input_series:
      - {series: 'warlock_has_master{job="a", instance="n1"}', values: 1 stale}
      - {series: 'up{job="a", instance="n1"}', values: 1 0x200}
      - {series: 'up{job="other", instance="n1"}', values: 0x200}
      - {series: 'warlock_has_master{job="b", instance="n1"}', values: 1 stale}
      - {series: 'up{job="b", instance="n1"}', values: 1 stale}
    promql_expr_test:
      - eval_time: 2m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="WarlockNoMaster", job="a"}'}
          - {value: 1, labels: '{alertname="WarlockNoMaster", job="b"}'}
      - eval_time: 3h
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="WarlockNoMaster", job="a"}'}

  - name: a voter is cut off, and takes the others for down
    interval: 1m
    input_series:
      - {series: 'warlock_has_master{job="a", instance="n1"}', values: 1x60}
      - {series: 'warlock_is_master{job="a", instance="n1"}', values: 1x60}
      - {series: 'warlock_voters{job="a", instance="n1"}', values: 3x60}
      - {series: 'warlock_members{job="a", instance="n1"}', values: 3x60}
      - {series: 'warlock_members_up{job="a", instance="n1"}', values: 2x60}
      - {series: 'warlock_failures_survived{job="a", instance="n1"}', values: 0x60}
      - series: 'warlock_member_trouble_seconds{job="a", instance="n1", member="3"}'
        values: 0+60x60
      - {series: 'warlock_has_master{job="a", instance="n3"}', values: 0x60}
      - series: 'warlock_member_trouble_seconds{job="a", instance="n3", member="1"}'
        values: 0+60x60
    promql_expr_test:
      - {eval_time: 4m, expr: *firing, exp_samples: []}
      - eval_time: 5m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="WarlockNoFailureToSpare", job="a"}'}
          - {value: 1, labels: '{alertname="WarlockMemberDown", job="a", member="3"}'}

  - name: two of five voters are down
    interval: 1m
    input_series:
      - {series: 'warlock_has_master{job="a", instance="n1"}', values: 1x60}
      - {series: 'warlock_voters{job="a", instance="n1"}', values: 5x60}
      - {series: 'warlock_failures_survived{job="a", instance="n1"}', values: 0x60}
      - {series: 'warlock_member_trouble_seconds{job="a", instance="n1", member="4"}', values: 1x60}
      - {series: 'warlock_member_trouble_seconds{job="a", instance="n1", member="5"}', values: 1x60}
    promql_expr_test:
      - eval_time: 5m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="WarlockNoFailureToSpare", job="a"}'}
          - {value: 1, labels: '{alertname="WarlockMemberDown", job="a", member="4"}'}
          - {value: 1, labels: '{alertname="WarlockMemberDown", job="a", member="5"}'}

  - name: a member does not catch up
    interval: 1m
    input_series:
      - {series: 'warlock_has_master{job="a", instance="n1"}', values: 1x60}
      - {series: 'warlock_is_master{job="a", instance="n1"}', values: 1x60}
      - {series: 'warlock_members{job="a", instance="n1"}', values: 4x60}
      - {series: 'warlock_members_up{job="a", instance="n1"}', values: 3x60}
    promql_expr_test:
      - {eval_time: 4m, expr: *firing, exp_samples: []}
      - eval_time: 5m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="WarlockMemberLagging", job="a"}'}

  - name: a healthy node cannot be scraped
    interval: 1m
    input_series:
      - {series: 'warlock_has_master{job="a", instance="n1"}', values: 1x60}
      - {series: 'warlock_members{job="a", instance="n1"}', values: 3x60}
      - {series: 'warlock_members_up{job="a", instance="n1"}', values: 3x60}
      - {series: 'up{job="a", instance="n2"}', values: 0x60}
    promql_expr_test:
      - eval_time: 5m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="WarlockNodeNotScraped", job="a", instance="n2"}'}

  - name: digests differ
    interval: 1m
    input_series:
      - {series: 'warlock_divergences_total{job="a", instance="n1"}', values: 0 0 1x90}
    promql_expr_test:
      - {eval_time: 1m, expr: *firing, exp_samples: []}
      - eval_time: 2m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="WarlockDataDiffers", job="a"}'}
      - {eval_time: 70m, expr: *firing, exp_samples: []}

  - name: memory fills, and a cache sits at its limit
    interval: 1m
    input_series:
      - {series: 'warlock_used_bytes{job="a", instance="n1"}', values: 85x9 86x9 100x9}
      - {series: 'warlock_memory_max_bytes{job="a", instance="n1"}', values: 100x30}
      - {series: 'warlock_writes_refused{job="a", instance="n1"}', values: 0x19 1x9}
      - {series: 'warlock_evicts{job="b", instance="n1"}', values: 1x30}
      - {series: 'warlock_used_bytes{job="b", instance="n1"}', values: 99x30}
      - {series: 'warlock_memory_max_bytes{job="b", instance="n1"}', values: 100x30}
      - {series: 'warlock_used_bytes{job="no-limit", instance="n1"}', values: 99x30}
      - {series: 'warlock_memory_max_bytes{job="no-limit", instance="n1"}', values: 0x30}
    promql_expr_test:
      - {eval_time: 9m, expr: *firing, exp_samples: []}
      - eval_time: 15m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="WarlockMemoryHigh", job="a"}'}
      - eval_time: 21m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="WarlockMemoryHigh", job="a"}'}
          - {value: 1, labels: '{alertname="WarlockWritesRefused", job="a"}'}

  - name: certificates run out, and the built-in one is renewed
    interval: 1m
    input_series:
      - series: 'warlock_certificate_expiry_seconds{job="a", instance="n1", certificate="ca_file"}'
        values: 1296000x9 1123200x9 172800x9
      - series: 'warlock_certificate_expiry_seconds{job="a", instance="n1", certificate="ca"}'
        values: 31622400x9 31449600x9 31449600x9
      - series: 'warlock_certificate_expiry_seconds{job="a", instance="n1", certificate="node"}'
        values: 2678400x9 2592000x9 7689600x9
    promql_expr_test:
      - {eval_time: 9m, expr: *firing, exp_samples: []}
      - eval_time: 15m
        expr: *firing
        exp_samples:
          - value: 1
            labels: >-
              {alertname="WarlockCertificateExpiresSoon", job="a", instance="n1",
              certificate="ca_file"}
          - {value: 1, labels: '{alertname="WarlockAuthorityExpiresSoon", job="a"}'}
      - eval_time: 25m
        expr: *firing
        exp_samples:
          - value: 1
            labels: >-
              {alertname="WarlockCertificateExpiryImminent", job="a", instance="n1",
              certificate="ca_file"}
          - {value: 1, labels: '{alertname="WarlockAuthorityExpiresSoon", job="a"}'}

  - name: the fourth failover in 15 minutes
    interval: 1m
    input_series:
      - {series: 'warlock_failovers_total{job="a", instance="n1"}', values: 0x19 1 1 2x9}
      - {series: 'warlock_failovers_total{job="a", instance="n2"}', values: 0x20 1x4 2x9}
    promql_expr_test:
      - {eval_time: 25m, expr: *firing, exp_samples: []}
      - eval_time: 26m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="WarlockFrequentFailovers", job="a"}'}

  - name: one lock is lost
    interval: 1m
    input_series:
      - {series: 'warlock_locks_lost_total{job="a", instance="n1"}', values: 3x9 4x20}
      - {series: 'warlock_locks_lost_total{job="a", instance="n2"}', values: 3x4 0x4 1x20}
    promql_expr_test:
      - {eval_time: 9m, expr: *firing, exp_samples: []}
      - eval_time: 10m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="WarlockLocksLost", job="a"}'}
      - {eval_time: 21m, expr: *firing, exp_samples: []}

  - name: one disk is slow
    interval: 1m
    input_series:
      - series: 'warlock_wal_fsync_seconds_bucket{job="a", instance="n1", le="0.064"}'
        values: 0+90x30
      - series: 'warlock_wal_fsync_seconds_bucket{job="a", instance="n1", le="0.256"}'
        values: 0+100x30
      - series: 'warlock_wal_fsync_seconds_bucket{job="a", instance="n1", le="+Inf"}'
        values: 0+100x30
      - series: 'warlock_wal_fsync_seconds_bucket{job="a", instance="n2", le="0.064"}'
        values: 0+100x30
      - series: 'warlock_wal_fsync_seconds_bucket{job="a", instance="n2", le="+Inf"}'
        values: 0+100x30
    promql_expr_test:
      - {eval_time: 10m, expr: *firing, exp_samples: []}
      - eval_time: 12m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="WarlockSlowSyncs", job="a", instance="n1"}'}

  - name: unknown outcomes last in one cluster, and come once in the other
    interval: 1m
    input_series:
      - {series: 'warlock_proposals_total{job="a", instance="n1"}', values: 0+100x30}
      - {series: 'warlock_proposals_unknown_total{job="a", instance="n1"}', values: 0+2x30}
      - {series: 'warlock_proposals_total{job="b", instance="n1"}', values: 0+100x30}
      - {series: 'warlock_proposals_unknown_total{job="b", instance="n1"}', values: 0 50x30}
    promql_expr_test:
      - {eval_time: 10m, expr: *firing, exp_samples: []}
      - eval_time: 12m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="WarlockUnknownOutcomes", job="a"}'}

  - name: a clock is behind
    interval: 1m
    input_series:
      - {series: 'warlock_wall_clock_ahead_seconds{job="a", instance="n1"}', values: -2x9}
      - {series: 'warlock_wall_clock_ahead_seconds{job="a", instance="n2"}', values: 0.5x9}
    promql_expr_test:
      - eval_time: 5m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="WarlockClockOff", job="a", instance="n1"}'}

  - name: a user leaks connections, and a quota is half used
    interval: 1m
    input_series:
      - {series: 'warlock_limit_used{job="a", limit="connections"}', values: 89x4 90x9}
      - {series: 'warlock_limit_max{job="a", limit="connections"}', values: 100x14}
      - {series: 'warlock_limit_largest_user{job="a", limit="connections", user="u"}', values: 8x14}
      - {series: 'warlock_limit_used{job="a", limit="quota", prefix="p:"}', values: 50x14}
      - {series: 'warlock_limit_max{job="a", limit="quota", prefix="p:"}', values: 100x14}
      - {series: 'warlock_limit_largest_user{job="a", limit="quota", prefix="p:"}', values: 0x14}
    promql_expr_test:
      - {eval_time: 6m, expr: *firing, exp_samples: []}
      - eval_time: 7m
        expr: count by (alertname, limit, user) (ALERTS{alertstate="firing"})
        exp_samples:
          - value: 1
            labels: '{alertname="WarlockLimitNearlyReached", limit="connections", user="u"}'

  - name: logins fail
    interval: 1m
    input_series:
      - {series: 'warlock_denials_total{job="a", instance="n1", reason="auth"}', values: 0 2x9 22x9}
      - {series: 'warlock_denials_total{job="a", instance="n1", reason="key"}', values: 0+100x20}
    promql_expr_test:
      - {eval_time: 10m, expr: *firing, exp_samples: []}
      - eval_time: 11m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="WarlockFailedLogins", job="a"}'}

  - name: a new cluster, and one whose node restarts after it served a backup
    interval: 5m
    input_series:
      - {series: 'warlock_has_master{job="a", instance="n1"}', values: 1x800}
      - {series: 'warlock_has_master{job="b", instance="n1"}', values: 1x800}
      - series: 'warlock_last_backup_timestamp_seconds{job="b", instance="n1"}'
        values: _x120 36000 stale
    promql_expr_test:
      - {eval_time: 2d, expr: 'last_over_time(ALERTS{alertstate="firing"}[2d])'}
      - eval_time: 2d1h
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="WarlockNoRecentBackup", job="a"}'}
      - eval_time: 2d9h
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="WarlockNoRecentBackup", job="a"}'}
      - eval_time: 2d11h
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="WarlockNoRecentBackup", job="a"}'}
          - {value: 1, labels: '{alertname="WarlockNoRecentBackup", job="b"}'}

  - name: one store fails, and another cluster has moved away from a store that failed
    interval: 1m
    input_series:
      - series: 'warlock_archive_lag_seconds{job="a", instance="n1", store="old", id="1"}'
        values: 1+60x30
      - series: 'warlock_archive_has_problem{job="a", instance="n1", store="old", id="1"}'
        values: 1x30
      - series: 'warlock_archive_lag_seconds{job="b", instance="n1", store="old", id="1"}'
        values: 1+60x30
      - series: 'warlock_archive_has_problem{job="b", instance="n1", store="old", id="1"}'
        values: 1x30
      - series: 'warlock_archive_lag_seconds{job="b", instance="n1", store="new", id="1"}'
        values: 1x30
      - series: 'warlock_archive_has_problem{job="b", instance="n1", store="new", id="1"}'
        values: 0x30
    promql_expr_test:
      - {eval_time: 5m, expr: *firing, exp_samples: []}
      - eval_time: 6m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="WarlockArchiveBehind", job="a"}'}
      - eval_time: 30m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="WarlockArchiveBehind", job="a"}'}

  - name: a current archive has a problem
    interval: 1m
    input_series:
      - series: 'warlock_archive_lag_seconds{job="a", instance="n1", store="s", id="1"}'
        values: 1x20
      - series: 'warlock_archive_has_problem{job="a", instance="n1", store="s", id="1"}'
        values: 1x14 0x5
    promql_expr_test:
      - {eval_time: 9m, expr: *firing, exp_samples: []}
      - eval_time: 10m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="WarlockArchiveProblem", job="a", store="s"}'}
      - {eval_time: 15m, expr: *firing, exp_samples: []}

  - name: all nodes restart, and the archiver of only one cluster returns
    interval: 1m
    input_series:
      - {series: 'warlock_has_master{job="a", instance="n1"}', values: 1x20}
      - {series: 'warlock_has_master{job="b", instance="n1"}', values: 1x20}
      - series: 'warlock_archive_lag_seconds{job="a", instance="n1", store="s", id="1"}'
        values: 1x4 stale
      - series: 'warlock_archive_lag_seconds{job="b", instance="n1", store="s", id="1"}'
        values: 1x4 stale _x2 1x12
    promql_expr_test:
      - {eval_time: 9m, expr: *firing, exp_samples: []}
      - eval_time: 10m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="WarlockArchiveMissing", job="a"}'}

  - name: an archive stands in for backups until it has been gone for two days
    interval: 5m
    input_series:
      - {series: 'warlock_has_master{job="a", instance="n1"}', values: 1x800}
      - {series: 'warlock_has_master{job="b", instance="n1"}', values: 1x800}
      - series: 'warlock_archive_lag_seconds{job="a", instance="n1", store="s", id="1"}'
        values: 1x800
      - series: 'warlock_archive_lag_seconds{job="b", instance="n1", store="s", id="1"}'
        values: 1x120 stale
    promql_expr_test:
      - eval_time: 1d
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="WarlockArchiveMissing", job="b"}'}
      - {eval_time: 2d9h, expr: *firing, exp_samples: []}
      - eval_time: 2d11h
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="WarlockNoRecentBackup", job="b"}'}

  - name: one upgrade takes a day, and another is never finished
    interval: 5m
    input_series:
      - {series: 'warlock_build_info{job="a", instance="n1", version="0.3.0"}', values: 1x310}
      - {series: 'warlock_build_info{job="a", instance="n2", version="0.2.0"}', values: 1x310}
      - {series: 'warlock_build_info{job="b", instance="n1", version="0.3.0"}', values: 1x310}
      - {series: 'warlock_build_info{job="b", instance="n2", version="0.2.0"}', values: 1x287 stale}
      - {series: 'warlock_build_info{job="b", instance="n2", version="0.3.0"}', values: _x288 1x20}
    promql_expr_test:
      - {eval_time: 1d, expr: 'last_over_time(ALERTS{alertstate="firing"}[1d])'}
      - eval_time: 1d5m
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="WarlockMixedVersions", job="a"}'}
      - eval_time: 1d1h
        expr: *firing
        exp_samples:
          - {value: 1, labels: '{alertname="WarlockMixedVersions", job="a"}'}

  - name: clusters of one and two voters never have a failure to spare
    interval: 1m
    input_series:
      - {series: 'warlock_voters{job="a", instance="n1"}', values: 1x9}
      - {series: 'warlock_failures_survived{job="a", instance="n1"}', values: 0x9}
      - {series: 'warlock_voters{job="b", instance="n1"}', values: 2x9}
      - {series: 'warlock_failures_survived{job="b", instance="n1"}', values: 0x9}
    promql_expr_test:
      - {eval_time: 9m, expr: 'last_over_time(ALERTS{alertstate="firing"}[9m])'}

  - name: a planned transfer, with a scrape between the two masters
    interval: 1m
    input_series:
      - {series: 'warlock_has_master{job="a", instance="n1"}', values: 1 1 0 1x20}
      - {series: 'warlock_has_master{job="a", instance="n2"}', values: 1 1 0 1x20}
      - {series: 'warlock_is_master{job="a", instance="n1"}', values: 1 1 0x20}
      - {series: 'warlock_is_master{job="a", instance="n2"}', values: 0 0 0 1x20}
      - {series: 'warlock_masterships_total{job="a", instance="n2"}', values: 0 0 0 1x20}
      - {series: 'warlock_failovers_total{job="a", instance="n2"}', values: 0x20}
    promql_expr_test:
      - {eval_time: 20m, expr: 'last_over_time(ALERTS{alertstate="firing"}[20m])'}

  - name: a rolling restart without a pause, in which each node is down 3m and catches up 1m
    interval: 1m
    input_series:
      - {series: 'up{job="a", instance="n1"}', values: 1x1 0x2 1x15}
      - {series: 'warlock_has_master{job="a", instance="n1"}', values: 1x1 stale _x2 1x15}
      - {series: 'warlock_is_master{job="a", instance="n1"}', values: 0x1 stale _x2 0x4 1x10}
      - {series: 'warlock_voters{job="a", instance="n1"}', values: 3x1 stale _x2 3x15}
      - {series: 'warlock_members{job="a", instance="n1"}', values: 3x1 stale _x2 3x15}
      - {series: 'warlock_members_up{job="a", instance="n1"}', values: 3x1 stale _x2 2x8 3x6}
      - {series: 'warlock_failures_survived{job="a", instance="n1"}', values: 1x1 stale _x2 0x8 1x6}
      - series: 'warlock_member_trouble_seconds{job="a", instance="n3", member="1"}'
        values: _x2 1x2 stale _x15
      - {series: 'up{job="a", instance="n2"}', values: 1x5 0x2 1x11}
      - {series: 'warlock_has_master{job="a", instance="n2"}', values: 1x5 stale _x2 1x11}
      - {series: 'warlock_is_master{job="a", instance="n2"}', values: 0x5 stale _x2 0x11}
      - {series: 'warlock_voters{job="a", instance="n2"}', values: 3x5 stale _x2 3x11}
      - {series: 'warlock_members{job="a", instance="n2"}', values: 3x5 stale _x2 3x11}
      - {series: 'warlock_members_up{job="a", instance="n2"}', values: 3x1 2x3 stale _x2 2x4 3x6}
      - series: 'warlock_failures_survived{job="a", instance="n2"}'
        values: 1x1 0x3 stale _x2 0x4 1x6
      - series: 'warlock_member_trouble_seconds{job="a", instance="n3", member="2"}'
        values: _x6 1x2 stale _x11
      - {series: 'up{job="a", instance="n3"}', values: 1x9 0x2 1x7}
      - {series: 'warlock_has_master{job="a", instance="n3"}', values: 1x9 stale _x2 1x7}
      - {series: 'warlock_is_master{job="a", instance="n3"}', values: 1x9 stale _x2 0x7}
      - {series: 'warlock_voters{job="a", instance="n3"}', values: 3x9 stale _x2 3x7}
      - {series: 'warlock_members{job="a", instance="n3"}', values: 3x9 stale _x2 3x7}
      - {series: 'warlock_members_up{job="a", instance="n3"}', values: 3x1 2x7 stale _x2 2 3x6}
      - series: 'warlock_failures_survived{job="a", instance="n3"}'
        values: 1x1 0x7 stale _x2 0 1x6
      - series: 'warlock_member_trouble_seconds{job="a", instance="n1", member="3"}'
        values: _x10 1x2 stale _x7
    promql_expr_test:
      - {eval_time: 20m, expr: 'last_over_time(ALERTS{alertstate="firing"}[20m])'}
