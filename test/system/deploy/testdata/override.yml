# What the test lays over deploy/compose.yml, since nothing is pulled. etcd and S3 run from images
# that were built here. Kafka, PostgreSQL and Prometheus are the programs of this machine, with the
# settings of compose.yml. Grafana doesn't run.
x-etcd: &etcd
  image: mqb-test-etcd
  # The image holds no etcdctl; mqbd asks any server for its /readyz.
  healthcheck:
    test: ["CMD", "/bin/mqbd", "health", "--server", "127.0.0.1:2379"]

x-system:
  - &usr /usr:/usr:ro
  - &etc /etc:/etc:ro
  - &testdata ${MQB_TEST_DATA:-/testdata}:/testdata:ro

services:
  mqbd:
    volumes: [*testdata]
  etcd1: *etcd
  etcd2: *etcd
  etcd3: *etcd
  s3:
    image: mqb-test-versitygw
    command: ["--port", ":7070", "--health", "/readyz", "posix", "/buckets"]
    healthcheck:
      test: ["CMD", "/bin/mqbd", "health", "--server", "127.0.0.1:7070"]
  kafka:
    image: mqb-test-system
    command: [sh, /testdata/kafka.sh]
    volumes:
      - *usr
      - *etc
      - *testdata
      - ${MQB_TEST_JAVA:-/java}:/java:ro
      - ${MQB_TEST_KAFKA_JARS:-/jars}:/jars:ro
      - ${MQB_TEST_KAFKA_DATA:-/data}:/formatted:ro
    healthcheck:
      test: ["CMD", "bash", "-c", ": </dev/tcp/kafka/9092"]
      interval: 1s
      retries: 180
  postgres:
    image: mqb-test-system
    command: [bash, /testdata/postgres.sh]
    volumes: [*usr, *etc, *testdata]
    healthcheck:
      interval: 1s
      retries: 180
  prometheus:
    image: mqb-test-system
    command: [prometheus, --config.file=/etc/prometheus/prometheus.yml, --storage.tsdb.path=/prometheus]
    volumes: [*usr]
  grafana:
    image: mqb-test-system
    command: [sh]
