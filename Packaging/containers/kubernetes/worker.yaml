# One active worker and one standby, with the image of ../worker/Dockerfile. docs/cluster/containers.md is the guide.
apiVersion: apps/v1
kind: Deployment
metadata: {name: worker}
spec:
  replicas: 2
  selector:
    matchLabels: {app.kubernetes.io/name: worker}
  template:
    metadata:
      labels: {app.kubernetes.io/name: worker}
    spec:
      # This must be longer than the --stop-timeout of `holdfast lease run`.
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 10000
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app.kubernetes.io/name: worker}
      containers:
        - name: worker
          image: localhost/worker
          imagePullPolicy: IfNotPresent
          # To change the command, use `args`. The key `command` would replace `holdfast lease run`.
          # The holder and its standbys are ready. The status has a reason only if something is wrong.
          readinessProbe:
            exec:
              command: [grep, -qv, '"reason":', /dev/shm/status]
            periodSeconds: 2
            timeoutSeconds: 5
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: account, mountPath: /etc/holdfast, readOnly: true}
      volumes:
        - name: account
          secret: {secretName: worker}
