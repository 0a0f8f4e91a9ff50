# For your clients. Every nest can answer for every room.
apiVersion: v1
kind: Service
metadata:
  name: starter
spec:
  selector: { app: starter }
  ports:
    - { name: web, port: 80, targetPort: web }
---
# Names each pod, for Prometheus and as a seed for nests without a store. Keep it inside the cluster.
apiVersion: v1
kind: Service
metadata:
  name: starter-nests
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: starter }
  ports:
    - { name: flock, port: 7101, targetPort: flock }
    - { name: page, port: 9101, targetPort: page }
