<?xml version="1.0" encoding="UTF-8"?>
<!-- The official Java client of the release line that a profile selects, and the jars its server needs as well.
     `mvn dependency:copy-dependencies -P zookeeper-3.9` on this file fills a directory; after that nothing needs the network. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>oxkeeper</groupId>
  <artifactId>official-java-client</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <profiles>
    <profile>
      <id>zookeeper-3.8</id>
      <properties>
        <zookeeper.version>3.8.7</zookeeper.version>
      </properties>
    </profile>
    <profile>
      <id>zookeeper-3.9</id>
      <properties>
        <zookeeper.version>3.9.7</zookeeper.version>
      </properties>
    </profile>
  </profiles>
  <dependencies>
    <dependency>
      <groupId>org.apache.zookeeper</groupId>
      <artifactId>zookeeper</artifactId>
      <version>${zookeeper.version}</version>
    </dependency>
    <!-- The server's own pom leaves these two to its distribution. -->
    <dependency>
      <groupId>io.dropwizard.metrics</groupId>
      <artifactId>metrics-core</artifactId>
      <version>4.1.12.1</version>
    </dependency>
    <dependency>
      <groupId>org.xerial.snappy</groupId>
      <artifactId>snappy-java</artifactId>
      <version>1.1.10.5</version>
    </dependency>
    <!-- ZooKeeperMain's interactive mode. -->
    <dependency>
      <groupId>commons-cli</groupId>
      <artifactId>commons-cli</artifactId>
      <version>1.5.0</version>
    </dependency>
  </dependencies>
</project>
