# Copy a topic to another cluster at 5,000 messages a second at most.
#
#   FROM=old:9092 TO=new:9092 mqbctl run --follow examples/copy-topic.yaml
routes:
  migrate:
    input:
      kafka: {url: "${FROM}", topic: events, group_id: migrate}
      steps:
        - limiter: {messages_per_second: 5000}
    output:
      kafka: {url: "${TO}", topic: events}
