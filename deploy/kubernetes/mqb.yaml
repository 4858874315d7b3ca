# Three nodes on an etcd that is there already. Pods need no port of each other:
# they meet in etcd, and listen on loopback inside the pod. So after a crash, partitions wait
# for the lease to expire. For Prometheus, set MQBD_METRICS_LISTEN to :9090.
#
#   kubectl create secret generic mqb --from-literal=coordinator='etcd://etcd-0.etcd:2379,etcd-1.etcd:2379,etcd-2.etcd:2379'
#   kubectl create configmap mqb-routes --from-file=routes.yaml
#   kubectl apply -f deploy/kubernetes/
#   kubectl exec mqb-0 -- mqbctl leases
#   kubectl scale statefulset mqb --replicas=5
apiVersion: v1
kind: Service
metadata:
  name: mqb
  labels: {app.kubernetes.io/name: mqb}
spec:
  # Gives each pod a name that stays; nothing is balanced.
  clusterIP: None
  # A node is reached by name while it drains, too.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: mqb}
  ports:
    - name: api
      port: 7070
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: mqb
  labels: {app.kubernetes.io/name: mqb}
spec:
  # One at a time: the next eviction waits until the node before is ready again.
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: mqb}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: mqb
  labels: {app.kubernetes.io/name: mqb}
spec:
  serviceName: mqb
  replicas: 3
  # With etcd no node waits for another to start. Updates go one by one anyway.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app.kubernetes.io/name: mqb}
  template:
    metadata:
      labels: {app.kubernetes.io/name: mqb}
    spec:
      # More than the preStop hook and MQBD_DRAIN_TIMEOUT together.
      terminationGracePeriodSeconds: 75
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: mqb}
      containers:
        - name: mqbd
          image: mqb
          imagePullPolicy: IfNotPresent
          env:
            # The pod's name, which it keeps, as its data do.
            - name: MQBD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: MQBD_COORDINATOR
              valueFrom:
                secretKeyRef:
                  name: mqb
                  key: coordinator
            - name: MQBD_ROUTES
              value: /etc/mqb/routes.yaml
            - name: MQBD_DRAIN_TIMEOUT
              value: 30s
            - name: MQBD_MEMORY
              value: 128MiB
            - name: MQBD_LOG_FORMAT
              value: json
          # Asks /readyz: not ready before the node takes part, nor from the moment it
          # drains. A command, since the kubelet does not reach the pod's loopback.
          # There is no liveness probe: a node that hangs loses its lease and its work,
          # and one that waits for etcd must not be restarted for it.
          readinessProbe:
            exec:
              command: [/bin/mqbd, health]
            periodSeconds: 5
            timeoutSeconds: 4
          # Hands everything over while the node still answers; the SIGTERM after it
          # then finds an empty node. Forgotten by the next start.
          lifecycle:
            preStop:
              exec:
                command: [/bin/mqbd, drain, --timeout=40s]
          resources:
            requests:
              cpu: 250m
              memory: 192Mi
            limits:
              memory: 256Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /data
            - name: routes
              mountPath: /etc/mqb
              readOnly: true
            - name: tmp
              mountPath: /tmp
      volumes:
        - name: routes
          configMap:
            name: mqb-routes
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 1Gi
