apiVersion: v1
kind: Service
metadata:
  name: bosingak-nodes
  namespace: {{ quote .Release.Namespace }}
  labels:
    app.kubernetes.io/name: bosingak
spec:
  clusterIP: None
  # A node becomes ready only after it has reached the others.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: bosingak
  ports:
    - { name: client, port: 7300 }
    - { name: peers, port: 7301 }
    - { name: admin, port: 7302 }
---
apiVersion: v1
kind: Service
metadata:
  name: bosingak
  namespace: {{ quote .Release.Namespace }}
spec:
  selector:
    app.kubernetes.io/name: bosingak
  ports:
    - { name: client, port: 7300 }
