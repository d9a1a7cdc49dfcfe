<?xml version="1.0" encoding="UTF-8"?>
<!-- The last Kafka that keeps its cluster in ZooKeeper, with its command line: `mvn dependency:copy-dependencies` on this file
     lays out the class path of `compat-tests/tests/clients/kafka.rs`. It builds nothing. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>oxkeeper</groupId>
  <artifactId>real-kafka</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>org.apache.kafka</groupId>
      <artifactId>kafka_2.13</artifactId>
      <version>3.9.2</version>
    </dependency>
    <dependency>
      <groupId>org.apache.kafka</groupId>
      <artifactId>kafka-tools</artifactId>
      <version>3.9.2</version>
    </dependency>
  </dependencies>
</project>
