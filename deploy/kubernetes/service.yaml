# Generated from deploy/helm/kelda by `make manifests`.
# The address for clients. Any ready node takes any call.
apiVersion: v1
kind: Service
metadata:
  name: kelda
  labels:
    app.kubernetes.io/name: kelda
spec:
  selector:
    app.kubernetes.io/name: kelda
  ports:
    - {name: client, port: 8080, targetPort: client, protocol: TCP}
