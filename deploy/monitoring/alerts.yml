# Alert rules for Prometheus. They expect a scrape job named mqb that reads every node at least
# every 30 s. docs/operation/monitoring.md says more. To test a change:
#
#   promtool test rules alerts_test.yml
groups:
  - name: mqb-routes
    rules:
      # The labels state and reason change between retries, and the series vanishes while a retry
      # runs. So the rule counts samples by route: 6 of 8 in two minutes.
      - alert: MqbRouteFailing
        expr: |
          count_over_time((
            max by (job, route) (
              (mqb_partition_problem or mqb_route_problem) unless on (job, instance) mqb_coordinator_up == 0
            )
          )[2m:15s]) >= 6
        labels:
          severity: critical
        annotations:
          summary: An error stops route {{ $labels.route }}.
          description: >-
            {{ with printf "mqb_partition_problem{route=%q} or mqb_route_problem{route=%q}" $labels.route $labels.route | query }}{{ . | first | label "reason" }}{{ end }}
          action: Run mqbctl doctor with the role operate for the full error and the next step.
          runbook_url: https://github.com/mqbridge/mqb/blob/main/docs/operation/troubleshooting.md#a-partition-doesnt-run

      - alert: MqbRouteStuck
        expr: |
          max by (job, route, partition) (
            mqb_partition_state{state!~"running|done|paused"} unless on (job, instance) mqb_coordinator_up == 0
          )
          unless on (job, route) max_over_time(mqb_partition_problem[2m])
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: Partition {{ $labels.partition }} of route {{ $labels.route }} has not run for 5 minutes, and reports no error.
          action: Run mqbctl leases {{ $labels.route }} to see what it waits for.
          runbook_url: https://github.com/mqbridge/mqb/blob/main/docs/operation/troubleshooting.md#a-partition-doesnt-run

      - alert: MqbRouteBehind
        expr: |
          max by (job, route) (
            mqb_lag_seconds unless on (job, route, partition) mqb_partition_state{state=~"paused|done"}
          ) > 300
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Route {{ $labels.route }} is more than 5 minutes behind its input.
          action: Run mqbctl top to see whether it catches up.
          runbook_url: https://github.com/mqbridge/mqb/blob/main/docs/operation/monitoring.md#read-the-lag

      - alert: MqbLagUnknown
        expr: max by (job, route) (mqb_lag_age_seconds) > 300
        labels:
          severity: warning
        annotations:
          summary: The lag of route {{ $labels.route }} has not been measured for 5 minutes.
          action: Check that its input and its checkpoint store answer, and that nothing locks them.
          runbook_url: https://github.com/mqbridge/mqb/blob/main/docs/operation/monitoring.md#read-the-lag

      - alert: MqbRecordsRejected
        expr: sum by (job, route, result) (increase(mqb_records_total{result=~"dropped|dead_lettered"}[10m])) > 0
        labels:
          severity: warning
        annotations:
          summary: Route {{ $labels.route }} has {{ $labels.result }} records in the last 10 minutes.
          action: Read the reasons in its dlq, or in the log of the node.
          runbook_url: https://github.com/mqbridge/mqb/blob/main/docs/operation/bad-records.md#replay-dead-letters

      - alert: MqbSlotGrowing
        expr: |
          max by (job, route) (mqb_retained_log_bytes) > 1024 * 1024 * 1024
          and deriv((max by (job, route) (mqb_retained_log_bytes))[15m:1m]) > 0
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: The replication slot of route {{ $labels.route }} keeps over 1 GiB of WAL, and it grows.
          action: Resume or fix the route, or delete it and drop its slot. Otherwise the disk of PostgreSQL fills up.

      - alert: MqbSyncPartial
        expr: max by (job, route) (mqb_sync_partial_tables and on (job, instance) mqb_coordinator_up == 1) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: The sync {{ $labels.route }} can't follow all changes of some tables, so their rows go out of date.
          action: Run mqbctl doctor, which names each table and the statement that fixes it.

      # The series is missing for a moment while the sync moves to another node.
      - alert: MqbSyncDiffers
        expr: max by (job, route) (max_over_time(mqb_sync_table_differs[2m]) and on (job, instance) max_over_time(mqb_coordinator_up[2m]) == 1) > 0
        labels:
          severity: critical
        annotations:
          summary: The audit of sync {{ $labels.route }} has found that the target differs from the source.
          action: Run mqbctl doctor, which names each table and the command that repairs it.

  - name: mqb-cluster
    rules:
      # A node whose runs continue is still ready, so this rule doesn't look at readiness.
      - alert: MqbCoordinatorAway
        expr: mqb_coordinator_up == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The coordinator does not answer {{ $labels.instance }}.
          description: >-
            {{ with printf "mqb_outage_remaining_seconds{job=%q,instance=%q} > 0" $labels.job $labels.instance | query -}}
            Its fenced runs and listeners continue for up to {{ . | first | value | humanizeDuration }}. Other partitions are suspended.
            {{- else }}Its partitions are suspended.{{ end }}
          action: Start etcd, or a majority of the voters. Run mqbctl doctor to see what is missing and what still runs.
          runbook_url: https://github.com/mqbridge/mqb/blob/main/docs/operation/troubleshooting.md#the-coordinator-doesnt-answer

      - alert: MqbOutageNearLimit
        expr: min by (job) (mqb_outage_remaining_seconds > 0) < 300
        labels:
          severity: critical
        annotations:
          summary: The runs that continue without etcd stop in less than 5 minutes, and listeners then refuse their callers.
          action: Start etcd. Don't restart the nodes, since no run starts without it.
          runbook_url: https://github.com/mqbridge/mqb/blob/main/docs/operation/troubleshooting.md#the-coordinator-doesnt-answer

      - alert: MqbLeaseLost
        expr: mqb_lease_remaining_seconds == 0 and on (job, instance) mqb_coordinator_up == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} reaches the coordinator but has no lease, so no partition starts on it."
          action: Run mqbctl doctor. The coordinator may be full, or another node may have the same name.
          runbook_url: https://github.com/mqbridge/mqb/blob/main/docs/operation/troubleshooting.md#read-the-log

      - alert: MqbLeaseFlapping
        expr: increase(mqb_lease_grants_total[15m]) > 3
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} loses its lease again and again."
          action: Check the load of the machine and of the coordinator, or set a longer --lease-ttl.
          runbook_url: https://github.com/mqbridge/mqb/blob/main/docs/operation/troubleshooting.md#read-the-log

      - alert: MqbNoScheduler
        expr: max by (job) (mqb_scheduler_leader) == 0 and max by (job) (mqb_coordinator_up) == 1
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: No node is the scheduler, so no partition starts or moves.
          action: Check that Prometheus reads every node, then run mqbctl doctor.

      - alert: MqbNodeDown
        expr: up{job="mqb"} == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} does not answer."
          action: Run mqbctl nodes to see whether it has left the cluster.
          runbook_url: https://github.com/mqbridge/mqb/blob/main/docs/operation/operations.md#stop-or-replace-a-node

      - alert: MqbClusterDown
        expr: absent(up{job="mqb"} == 1)
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: No node of mqb answers.
          action: Start the nodes, or correct the scrape job mqb.

      - alert: MqbEtcdNearlyFull
        expr: max by (job, endpoint) (mqb_etcd_size_bytes / mqb_etcd_quota_bytes) > 0.8
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: etcd at {{ $labels.endpoint }} uses over 80 % of its quota.
          action: Compact and defragment it. All routes stop when it is full.
          runbook_url: https://github.com/mqbridge/mqb/blob/main/docs/operation/deploy.md#use-etcd

      - alert: MqbEtcdAlarm
        expr: max by (job, alarm) (mqb_etcd_alarm) == 1
        labels:
          severity: critical
        annotations:
          summary: etcd has the alarm {{ $labels.alarm }} and refuses writes.
          action: Run mqbctl doctor for the next step.
          runbook_url: https://github.com/mqbridge/mqb/blob/main/docs/operation/deploy.md#use-etcd
