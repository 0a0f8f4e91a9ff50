# Alert rules for Prometheus. They assume one scrape job for each flock.
groups:
  - name: flock
    rules:
      # Marks the jobs that are flocks. A job keeps its mark while it has targets, even if none of them answers.
      - record: job:flock:known
        expr: group by (job) (flock_alive or (last_over_time(job:flock:known[1d]) and on (job) up))
      - record: job:flock_nests:alive
        expr: sum by (job) (flock_alive)
      # The most nests that ran for half an hour within the last day, so the extra nest of a rolling deploy doesn't
      # count. If you know the number, for example from kube_statefulset_replicas, record it here with the flock's job.
      - record: job:flock_nests:expected
        expr: max_over_time(min_over_time(job:flock_nests:alive[30m])[1d:5m])
      - alert: FlockNestUnreachable
        expr: up == 0 and on (job) job:flock:known
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Prometheus can't scrape {{ $labels.instance }}. Check the process and its machine."
      # A pod that isn't scheduled has no address, so it is no target and FlockNestUnreachable misses it.
      - alert: FlockNestsMissing
        expr: job:flock_nests:expected - (job:flock_nests:alive or job:flock_nests:expected * 0) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} has {{ $value }} nests fewer than expected. Check for pods that don't start."
      - alert: FlockDown
        expr: group by (job) (job:flock:known or job:flock_nests:expected > 0) unless job:flock_nests:alive > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "No nest of {{ $labels.job }} is alive, so no call is answered. Read the last lines of a nest's log, and restart the nests."
      - alert: FlockNestNotReady
        expr: flock_ready == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} isn't ready, so it gets no requests. Its path /ready says why, and what to do."
      - alert: FlockNestAlone
        expr: flock_alone == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} reaches none of its seeds, and may run its own copy of each bird. Check its network and its key, or stop it."
      - alert: FlockPartitioned
        expr: sum by (job) (flock_ring_share_ratio) > 1.5
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The nests of {{ $labels.job }} form separate flocks, so birds may run twice. Check the network."
      - alert: FlockNoQuorum
        expr: flock_quorum == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} sees too few nests to run birds. Restart the missing nests."
      - alert: FlockCallsFail
        expr: sum by (job) (rate(flock_calls_total{outcome!~"ok|cancelled|no_such_bird"}[5m])) / sum by (job) (rate(flock_calls_total[5m])) > 0.01
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "More than 1 % of the calls in {{ $labels.job }} fail. Run `flockctl status` to see the messages and their errors. The manual's page Errors says what to do about each."
      - alert: FlockCallsSlow
        expr: histogram_quantile(0.99, sum by (job, le) (rate(flock_call_seconds_bucket[5m]))) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "More than 1 % of the calls in {{ $labels.job }} take longer than a second. Check how long commits take, and the busiest birds in `flockctl status`."
      - alert: FlockOverloaded
        expr: rate(flock_overloaded_total[2m]) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} rejects messages because queues are full. `flockctl status` names the busiest birds. Slow their callers down, or add nests."
      - alert: FlockMessagesLost
        expr: increase(flock_lost_messages_total[10m]) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has lost messages. `flockctl status` names the last one and its cause. Remove the cause, and send again what is still needed."
      - alert: FlockStateLost
        expr: increase(flock_lost_states_total[10m]) > 0
        labels: { severity: critical }
        annotations:
          summary: "Birds of {{ $labels.instance }} have lost their state, or have ended without saving it. Its log names them and the cause."
      - alert: FlockSheds
        expr: sum by (job) (rate(flock_calls_total{outcome="busy"}[2m])) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} refuses calls that it can't answer in time. `flockctl status` says whether the store or the birds' threads are the limit."
      - alert: FlockBirdsGrounded
        expr: flock_birds{state="grounded"} > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Birds of species {{ $labels.species }} have crashed too often. `flockctl birds --state grounded` names them. Fix the cause. `flockctl revive NAME` revives a bird at once."
      - alert: FlockBirdsUnplaced
        expr: sum by (job) (flock_unplaced_birds) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} birds of {{ $labels.job }} have no eligible nest. Start a nest with their species and labels."
      - alert: FlockHatchesFail
        expr: flock_birds{state="retrying"} > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Birds of species {{ $labels.species }} can't hatch on {{ $labels.instance }}. `flockctl birds --state retrying` names them. Remove the cause that `flockctl bird NAME` shows."
      - alert: FlockBirdsNotHatched
        expr: sum by (job, species) (increase(flock_failed_hatches_total[10m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "Calls can't start or wake some birds of species {{ $labels.species }}. The log has their names and the cause. After a rollback, deploy the newer build again."
      - alert: FlockLabelMissing
        expr: flock_missing_labels > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Birds need a label that no nest has. The path /ready of {{ $labels.instance }} names it. Correct FLOCK_LABELS."
      - alert: FlockStoreFails
        expr: flock_store_up == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The store of {{ $labels.instance }} fails, so calls to durable birds fail. Check the database; the nest's log has its error."
      - alert: FlockCommitsHeldUp
        expr: flock_store_held_up_birds > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Some birds of {{ $labels.instance }} can't commit, although the store works. `flockctl status` names one, and the cause. End any transaction that locks their rows."
      - alert: FlockStoreWentBack
        expr: increase(flock_store_rollbacks_total[1h]) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The store of {{ $labels.instance }} has lost commits that it had confirmed, so answered changes are gone. Keep the old database's disk, which has them."
      - alert: FlockOutboxStuck
        expr: flock_outbox_age_seconds > 60
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "A message in an outbox on {{ $labels.instance }} isn't delivered. `flockctl status` names its sender and its receiver. Repair the receiver."
      - alert: FlockWorkFails
        expr: sum by (job, species) (flock_failing_birds) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Jobs or reminders of {{ $value }} birds of {{ $labels.species }} keep failing. `flockctl failing` names them. Remove the cause, and run `flockctl retry --all`."
      - alert: FlockJobsFail
        expr: sum by (job, type) (flock_job_attempts_without_success) >= 3 unless sum by (job, type) (rate(flock_job_attempts_total{outcome="succeeded"}[5m])) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Jobs of the type {{ $labels.type }} have had {{ $value }} attempts and no success. `flockctl jobs` shows the last error. Check the service that they call."
      - alert: FlockInboxStuck
        expr: max by (job) (flock_inbox_rows{state="failing"}) > 0 or max by (job) (flock_oldest_inbox_row_seconds) > 900
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Rows in the inbox of {{ $labels.job }} fail, or have waited for more than 15 minutes. `flockctl failing` names those that fail; retry or drop them. `flockctl inbox` shows the progress of the others."
      - alert: FlockBirdsFlagged
        expr: max by (job, flag) (flock_flagged_birds{flag!="stranded"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} birds are flagged as {{ $labels.flag }}. `flockctl flagged` names them, and `flockctl status` says what to do."
      - alert: FlockViewNeedsAttention
        expr: max by (job, view) (flock_view_problems) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Queries of the view {{ $labels.view }} may fail or return old rows. `flockctl status` says why, and what to do."
      - alert: FlockViewIncomplete
        expr: max by (job, view) (flock_view_missing_birds) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The view {{ $labels.view }} lacks {{ $value }} birds, so its queries fail. Wait if that number falls in `flockctl views`. Otherwise mend the bird that it names."
      # /alive fails after 30 s, so a liveness probe usually restarts the nest before this fires.
      - alert: FlockThreadBlocked
        expr: flock_blocked_threads > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "A worker thread of {{ $labels.instance }} is blocked, so its birds wait. The log names the bird. Restart the nest, and move that code to spawn_blocking."
      - alert: FlockFalseSuspicions
        expr: increase(flock_false_suspicions_total[15m]) > 3
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Peers of {{ $labels.instance }} answer pings late. Check for CPU throttling and packet loss."
      - alert: FlockClockOffset
        expr: abs(flock_clock_offset_seconds) > 0.5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The clocks of {{ $labels.instance }} and {{ $labels.peer }} differ by more than 500 ms. Check NTP."
      - alert: FlockPeersRefused
        expr: rate(flock_refused_peers_total{reason!="handshake"}[5m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} keeps refusing peers ({{ $labels.reason }}). The log has their addresses. Correct their key, flock name or store."
      - alert: FlockRegistryRepaired
        expr: increase(flock_registry_repairs_total[1h]) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The registry of {{ $labels.instance }} diverged and was repaired. This is a bug in Flock or a hardware fault. Keep the logs, and report it."
