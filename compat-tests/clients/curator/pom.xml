<?xml version="1.0" encoding="UTF-8"?>
<!-- Apache Curator 5 with the ZooKeeper client it is usually run with.
     `mvn dependency:copy-dependencies` on this file fills a directory; after that nothing needs the network. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>oxkeeper</groupId>
  <artifactId>curator-client</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>org.apache.curator</groupId>
      <artifactId>curator-recipes</artifactId>
      <version>5.9.0</version>
    </dependency>
  </dependencies>
</project>
