# Three members on one machine, for development: localhost:2181, 2182 and 2183. Their consoles are on 8081, 8082 and 8083.
name: oxkeeper

x-member: &member
  image: oxkeeper:0.11.0
  restart: unless-stopped
  # Shared by all servers: each derives its id from its hostname.
  environment:
    ZOO_SERVERS: >-
      server.1=zoo1:2888:3888;2181
      server.2=zoo2:2888:3888;2181
      server.3=zoo3:2888:3888;2181
    ZOO_AUTOPURGE_PURGEINTERVAL: "1"
    # Requests through a published port come from outside the container, so the console must be enabled explicitly.
    ZOO_CFG_EXTRA: >-
      oxkeeper.console.enabled=true
      oxkeeper.admin.hostNames=localhost
      metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider
      metricsProvider.httpPort=7000
  healthcheck:
    test: [CMD, zkServer.sh, status]
    interval: 10s
    start_period: 30s

services:
  zoo1:
    <<: *member
    hostname: zoo1
    ports: ["127.0.0.1:2181:2181", "127.0.0.1:8081:8080"]
    volumes: [data1:/data, log1:/datalog]
  zoo2:
    <<: *member
    hostname: zoo2
    ports: ["127.0.0.1:2182:2181", "127.0.0.1:8082:8080"]
    volumes: [data2:/data, log2:/datalog]
  zoo3:
    <<: *member
    hostname: zoo3
    ports: ["127.0.0.1:2183:2181", "127.0.0.1:8083:8080"]
    volumes: [data3:/data, log3:/datalog]

volumes:
  data1:
  data2:
  data3:
  log1:
  log2:
  log3:
