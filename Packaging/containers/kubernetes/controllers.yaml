# Three controllers in the namespace "holdfast". docs/cluster/containers.md is the guide.
apiVersion: v1
kind: Service
metadata: {name: holdfast, namespace: holdfast}
spec:
  clusterIP: None
  # The controllers must find each other before they can become ready.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: holdfast}
  ports:
    - {name: api, port: 17070}
    - {name: peers, port: 17170}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: holdfast, namespace: holdfast}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: holdfast}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: holdfast, namespace: holdfast}
spec:
  replicas: 3
  serviceName: holdfast
  podManagementPolicy: Parallel
  # A rolling update would ignore the disruption budget, and could stop a second controller. Use ./restart-controllers
  # instead.
  updateStrategy: {type: OnDelete, rollingUpdate: null}
  selector:
    matchLabels: {app.kubernetes.io/name: holdfast}
  template:
    metadata:
      labels: {app.kubernetes.io/name: holdfast}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 17070
        fsGroup: 17070
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app.kubernetes.io/name: holdfast}
      containers:
        - name: holdfast
          image: localhost/holdfast
          imagePullPolicy: IfNotPresent
          command: [holdfastd, run]
          env:
            - name: HOLDFASTD_CONTROLLERS
              value: >-
                holdfast-0.holdfast.holdfast.svc:17070,
                holdfast-1.holdfast.holdfast.svc:17070,
                holdfast-2.holdfast.holdfast.svc:17070
            - {name: HOLDFASTD_CLUSTER_SECRET, value: /run/holdfast/secret.json}
            - {name: HOLDFASTD_DATA_DIRECTORY, value: /var/lib/holdfast}
          ports:
            - {name: api, containerPort: 17070}
            - {name: peers, containerPort: 17170}
          readinessProbe:
            httpGet: {scheme: HTTPS, port: 17070, path: /ready}
            periodSeconds: 2
            timeoutSeconds: 5
            # Clients get 6 s to connect again before the disruption budget lets the next controller stop.
            successThreshold: 4
          livenessProbe:
            httpGet: {scheme: HTTPS, port: 17070, path: /live}
            timeoutSeconds: 10
            failureThreshold: 6
          resources:
            requests: {cpu: 250m, memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/holdfast}
            - {name: secret, mountPath: /run/holdfast, readOnly: true}
      volumes:
        - name: secret
          secret: {secretName: holdfast}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 4Gi}
---
# The script ./admin runs its commands in this pod, which reaches all controllers. The pod has no credentials between
# commands.
apiVersion: apps/v1
kind: Deployment
metadata: {name: holdfast-admin, namespace: holdfast}
spec:
  strategy: {type: Recreate}
  selector:
    matchLabels: {app.kubernetes.io/name: holdfast-admin}
  template:
    metadata:
      labels: {app.kubernetes.io/name: holdfast-admin}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 1
      securityContext:
        runAsNonRoot: true
        runAsUser: 17070
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: admin
          image: localhost/holdfast
          imagePullPolicy: IfNotPresent
          command: [sleep, infinity]
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: files, mountPath: /tmp}
      volumes:
        - {name: files, emptyDir: {medium: Memory}}
