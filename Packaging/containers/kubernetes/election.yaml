# Two pods of any image, of which one works. They need no controllers. docs/leases/stores.md is the guide.
apiVersion: v1
kind: ServiceAccount
metadata: {name: report}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: report}
rules:
  # Kubernetes cannot limit `create` to a name.
  - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [create]}
  - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [get, watch, update], resourceNames: [report]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: report}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: report}
subjects: [{kind: ServiceAccount, name: report}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: report}
spec:
  replicas: 2
  selector:
    matchLabels: {app.kubernetes.io/name: report}
  template:
    metadata:
      labels: {app.kubernetes.io/name: report}
    spec:
      serviceAccountName: report
      # This must be longer than --stop-timeout.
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
                  matchLabels: {app.kubernetes.io/name: report}
      initContainers:
        - name: copy-holdfast
          image: localhost/holdfast
          imagePullPolicy: IfNotPresent
          command: [cp, /opt/holdfast/holdfast, /holdfast/]
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: holdfast, mountPath: /holdfast}]
      containers:
        - name: report
          # Put your image and its command into `image` and `args`.
          image: localhost/busybox
          imagePullPolicy: IfNotPresent
          command: [/holdfast/holdfast, lease, run, report, --for, 15s, --stop-timeout, 20s, --]
          args: [sh, -c, 'while true; do echo working with token $HOLDFAST_TOKEN; sleep 10; done']
          env:
            - {name: HOLDFAST_LEASE_STORE, value: kubernetes}
          # A rollout stops at a pod that cannot read the Lease. Add no other probes, because a standby does not run the command.
          startupProbe:
            exec: {command: [/holdfast/holdfast, lease, check, report]}
            periodSeconds: 2
            timeoutSeconds: 10
            failureThreshold: 60
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: holdfast, mountPath: /holdfast, readOnly: true}]
      volumes: [{name: holdfast, emptyDir: {}}]
  # A pod whose command is missing exits at once. It must not count as available before that.
  minReadySeconds: 5
