# The service "shop", with a member in each pod. Set the image first. The commands are in docs/guides/kubernetes.md#a-service-with-embed.

apiVersion: v1
kind: ConfigMap
metadata:
  name: shop
data:
  # The names of revoked tokens and certificates, one per line and without spaces: see docs/guides/security.md#revoke-a-name.
  revoked: ""
---
# The name by which the pods find each other. It also lists the pods that are not ready.
apiVersion: v1
kind: Service
metadata:
  name: shop
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: shop }
  ports: [{ name: quorate, port: 7000 }]
---
# The address for your users. It leads only to pods that are ready.
apiVersion: v1
kind: Service
metadata:
  name: shop-http
spec:
  selector: { app: shop }
  ports: [{ name: http, port: 80, targetPort: http }]
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop
spec:
  # Never fewer than three, also with an autoscaler.
  replicas: 3
  # An old pod stops only when a new one has the data.
  strategy:
    rollingUpdate: { maxSurge: 1, maxUnavailable: 0 }
  # DNS caches keep an answer for 30 seconds. An update must take longer, so that each answer has a pod that still runs.
  minReadySeconds: 15
  selector:
    matchLabels: { app: shop }
  template:
    metadata:
      labels: { app: shop }
    spec:
      containers:
        - name: shop
          image: shop:1.0.0
          env:
            - { name: QUORATE_DISCOVER, value: "shop:7000" }
            # The data is in an emptyDir. With this, the cluster survives late successors, and a scale-down to one pod.
            - { name: QUORATE_EPHEMERAL_DISK, value: "true" }
            # Spreads the voters over the zones. Pods get this label from Kubernetes 1.35 on. Without it, the variable is empty.
            - name: QUORATE_ZONE
              valueFrom:
                { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } }
            - { name: QUORATE_SECRET_FILE, value: /credentials/secret }
            # For commands in this container, for example: kubectl exec service/shop -- quorate members
            - { name: QUORATE_ENDPOINTS, value: "shop:7000" }
          ports:
            - { name: http, containerPort: 8080 }
            - { name: quorate, containerPort: 7000 }
            - { name: health, containerPort: 7001 }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: credentials, mountPath: /credentials }
            - { name: config, mountPath: /config }
            - { name: tmp, mountPath: /tmp }
          # The port opens when the member has read its log. This may take up to ten minutes.
          startupProbe:
            httpGet: { path: /healthz, port: health }
            periodSeconds: 2
            failureThreshold: 300
          # A pod is ready when it has the data.
          readinessProbe:
            httpGet: { path: /readyz, port: health }
            periodSeconds: 2
            timeoutSeconds: 5
          # Restarts a service that does not answer at all, but not one that waits for the others.
          livenessProbe:
            httpGet: { path: /healthz, port: health }
            periodSeconds: 30
            timeoutSeconds: 20
          # Requests still arrive until all hosts know that this pod stops.
          lifecycle:
            preStop: { sleep: { seconds: 5 } }
          # A leader that gets no processor time is replaced. The storage is for the data.
          resources:
            requests: { cpu: 500m, memory: 1Gi, ephemeral-storage: 10Gi }
            limits: { memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
            readOnlyRootFilesystem: true
      # Covers the pause above, your longest request, and the time in which a successor receives all data. Most stops take seconds.
      terminationGracePeriodSeconds: 600
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        seccompProfile: { type: RuntimeDefault }
      # Members on the same host would fail together. With more "minDomains" than hosts, each host gets at most one pod. So any
      # three pods that remain after scaling down are apart. An anti-affinity would also keep a successor away until its predecessor is gone.
      topologySpreadConstraints:
        - maxSkew: 1
          minDomains: 10000
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: { app: shop }
          # During an update, a new pod may run next to an old one.
          matchLabelKeys: [pod-template-hash]
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app: shop }
          matchLabelKeys: [pod-template-hash]
      volumes:
        # Outlasts a crash of the container. It must not be in memory, because a host can restart.
        - { name: data, emptyDir: {} }
        - { name: credentials, secret: { secretName: shop } }
        - { name: config, configMap: { name: shop } }
        - { name: tmp, emptyDir: {} }
---
# When hosts are drained, only one member stops at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: shop
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: shop }
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: shop
spec:
  podSelector:
    matchLabels: { app: shop }
  ingress:
    - from: [{ podSelector: {} }]
    - ports: [{ port: http }]
    # Set the namespace of your Prometheus.
    - from: [{ namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: monitoring } } }]
      ports: [{ port: health }]
