# A cluster of three members. Set the image first. The commands are in docs/guides/kubernetes.md#members-of-their-own.
#
# The network policy at the end also admits only pods of the same namespace; not every Kubernetes network enforces it. For certificates
# instead of the secret, which need the lines with #TLS, see docs/guides/kubernetes.md#certificates.

apiVersion: v1
kind: ConfigMap
metadata:
  name: quorate
data:
  # The names of revoked tokens and certificates, one per line: see docs/guides/security.md#revoke-a-name.
  revoked: ""
---
# The name by which members and clients find the pods. It also lists the pods that are not ready.
apiVersion: v1
kind: Service
metadata:
  name: quorate
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: quorate }
  ports: [{ name: quorate, port: 7000 }]
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: quorate
spec:
  serviceName: quorate
  replicas: 3
  # The first members bootstrap the cluster together. One after the other, the first one would never be ready.
  podManagementPolicy: Parallel
  # DNS caches keep an answer for 30 seconds. An update must take longer, so that each answer has a pod that still runs.
  minReadySeconds: 15
  selector:
    matchLabels: { app: quorate }
  template:
    metadata:
      labels: { app: quorate }
    spec:
      containers:
        - name: quorate
          image: quorate:0.5.0
          args:
            - node
            - --id=$(POD_NAME)
            - --discover=quorate:7000
            - --voters=3
            - --listen=0.0.0.0:7000
            - --health=0.0.0.0:7001
            - --data=/data/$(POD_NAME)
            - --revoked-file=/config/revoked
            - --secret-file=/credentials/secret
            #TLS - --tls-cert=/credentials/tls.crt
            #TLS - --tls-key=/credentials/tls.key
            #TLS - --tls-ca=/credentials/ca.crt
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            # For other commands in this container, for example: kubectl exec service/quorate -- quorate members
            - { name: QUORATE_ENDPOINTS, value: "quorate:7000" }
            - { name: QUORATE_SECRET_FILE, value: /credentials/secret }
            #TLS - { name: QUORATE_TLS_CERT, value: /credentials/tls.crt }
            #TLS - { name: QUORATE_TLS_KEY, value: /credentials/tls.key }
            #TLS - { name: QUORATE_TLS_CA, value: /credentials/ca.crt }
          ports: [{ name: quorate, containerPort: 7000 }, { name: health, containerPort: 7001 }]
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: credentials, mountPath: /credentials }
            - { name: config, mountPath: /config }
            - { name: tmp, mountPath: /tmp }
          # An update restarts the next pod when this one has received all that it has missed.
          readinessProbe:
            httpGet: { path: /readyz, port: health }
            periodSeconds: 2
            timeoutSeconds: 5
          # Restarts a member that does not answer at all, but not one that waits for the others.
          livenessProbe:
            httpGet: { path: /healthz, port: health }
            periodSeconds: 30
            timeoutSeconds: 20
          # A leader that gets no processor time is replaced.
          resources:
            requests: { cpu: 500m, memory: 1Gi }
            limits: { memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
            readOnlyRootFilesystem: true
      # Covers the time in which a successor receives all data. Most stops take a second.
      terminationGracePeriodSeconds: 600
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        seccompProfile: { type: RuntimeDefault }
      # Members on the same host would fail together. With more "minDomains" than hosts, each host gets at most one pod.
      topologySpreadConstraints:
        - maxSkew: 1
          minDomains: 10000
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: { app: quorate }
      volumes:
        - { name: credentials, secret: { secretName: quorate } }
        - { name: config, configMap: { name: quorate } }
        - { name: tmp, emptyDir: {} }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
---
# When hosts are drained, only one member stops at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: quorate
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: quorate }
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: quorate
spec:
  podSelector:
    matchLabels: { app: quorate }
  ingress:
    - from: [{ podSelector: {} }]
    # Set the namespace of your Prometheus.
    - from: [{ namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: monitoring } } }]
      ports: [{ port: health }]
