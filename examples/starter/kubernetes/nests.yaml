# Three nests. They find each other through the store, so they need no seeds.
# README.md shows how to create the secret `starter`, with the keys `store`, `key` and `token`.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: starter
spec:
  replicas: 3
  serviceName: starter-nests
  # After the loss of all pods, none waits for another. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  # Lets the birds return to a new pod before the next one leaves.
  minReadySeconds: 10
  selector:
    matchLabels: { app: starter }
  template:
    metadata:
      labels: { app: starter }
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "9101"
        prometheus.io/path: /metrics
    spec:
      # 5 s of preStop, 5 s for open requests, FLOCK_LEAVE_TIMEOUT, and a margin.
      terminationGracePeriodSeconds: 45
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        # Makes the secrets readable for the program's group.
        fsGroup: 10001
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app: starter }
      containers:
        - name: nest
          image: starter:1.0.0 # replace it by the name in your registry
          ports:
            - { name: web, containerPort: 8081 }
            - { name: flock, containerPort: 7101 }
            - { name: page, containerPort: 9101 }
          env:
            # A pod keeps its name, and so gets the same birds back after a restart.
            - name: FLOCK_NEST
              valueFrom:
                fieldRef: { fieldPath: metadata.name }
            - { name: FLOCK_STORE_FILE, value: /etc/starter/store }
            - { name: FLOCK_KEY_FILE, value: /etc/starter/key }
            - { name: FLOCK_TOKEN_FILE, value: /etc/starter/token }
            # Jobs that run in a deploy get two thirds of this. For longer ones, raise it together with
            # terminationGracePeriodSeconds: attempts of two minutes need 180s and 195.
            - { name: FLOCK_LEAVE_TIMEOUT, value: 30s }
            # Half of the limit below is the budget for awake birds. A quarter is for waiting messages.
            - { name: FLOCK_STANDBY_BYTES, value: 32 MiB }
          volumeMounts:
            - { name: secrets, mountPath: /etc/starter, readOnly: true }
          # The service listens once its nest has joined. A nest may wait a minute for its name.
          startupProbe:
            tcpSocket: { port: web }
            periodSeconds: 2
            failureThreshold: 60
          readinessProbe:
            httpGet: { path: /ready, port: page }
            periodSeconds: 2
          # This also restarts a nest in which a handler has blocked its thread for FLOCK_STUCK_AFTER (30s).
          livenessProbe:
            httpGet: { path: /alive, port: page }
            timeoutSeconds: 5
          lifecycle:
            # Load balancers send requests for a moment after the pod is told to stop.
            preStop:
              exec: { command: [sleep, "5"] }
          # No CPU limit: a nest that is throttled answers pings late, and may be declared dead.
          resources:
            requests: { cpu: 500m, memory: 768Mi }
            limits: { memory: 768Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
      volumes:
        - name: secrets
          # 288 is mode 0440. Flock refuses the default, 0644.
          secret: { secretName: starter, defaultMode: 288 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: starter
spec:
  # When nodes are drained, a leaving nest always has another to hand its birds to.
  maxUnavailable: 1
  selector:
    matchLabels: { app: starter }
