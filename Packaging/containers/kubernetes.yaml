# Three controllers in the namespace "holdfast". docs/cluster/containers.md explains how to create the secret and the image.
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
  minReadySeconds: 6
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
            - {name: HOLDFASTD_CLUSTER_SECRET, value: /run/secrets/secret.json}
            - {name: HOLDFASTD_DATA_DIRECTORY, value: /var/lib/holdfast}
          ports:
            - {name: api, containerPort: 17070}
            - {name: peers, containerPort: 17170}
          readinessProbe:
            httpGet: {scheme: HTTPS, port: 17070, path: /ready}
            periodSeconds: 2
            timeoutSeconds: 5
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
            - {name: secret, mountPath: /run/secrets, readOnly: true}
      volumes:
        - name: secret
          secret: {secretName: holdfast}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 4Gi}
