<?xml version="1.0" encoding="UTF-8"?>
<!-- HBase and HDFS, for `cargo xtask test clients::hbase`. A profile selects HBase's release line.
     `mvn dependency:copy-dependencies -P hbase-2` on this file lays out the class path. It builds nothing. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>oxkeeper</groupId>
  <artifactId>real-hbase</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <properties>
    <hadoop.version>3.5.0</hadoop.version>
  </properties>
  <dependencies>
    <dependency>
      <groupId>org.apache.hbase</groupId>
      <artifactId>hbase-server</artifactId>
      <version>${hbase.version}</version>
      <!-- Replaces the older Hadoop that HBase was built with. -->
      <exclusions>
        <exclusion>
          <groupId>org.apache.hadoop</groupId>
          <artifactId>*</artifactId>
        </exclusion>
      </exclusions>
    </dependency>
    <dependency>
      <groupId>org.apache.hadoop</groupId>
      <artifactId>hadoop-common</artifactId>
      <version>${hadoop.version}</version>
    </dependency>
    <!-- The name nodes, the controllers that elect the active one, and the data node. -->
    <dependency>
      <groupId>org.apache.hadoop</groupId>
      <artifactId>hadoop-hdfs</artifactId>
      <version>${hadoop.version}</version>
    </dependency>
    <dependency>
      <groupId>org.apache.hadoop</groupId>
      <artifactId>hadoop-client</artifactId>
      <version>${hadoop.version}</version>
    </dependency>
  </dependencies>
  <profiles>
    <profile>
      <id>hbase-2</id>
      <properties>
        <hbase.version>2.6.7</hbase.version>
      </properties>
    </profile>
    <profile>
      <id>hbase-3</id>
      <properties>
        <hbase.version>3.0.1</hbase.version>
      </properties>
      <!-- Not every Maven mirror has hbase-protocol-shaded of this release. The shaded client contains the same generated classes, and
           `dependency:unpack@protocol` extracts them. -->
      <dependencyManagement>
        <dependencies>
          <dependency>
            <groupId>org.apache.hbase</groupId>
            <artifactId>hbase-server</artifactId>
            <version>${hbase.version}</version>
            <exclusions>
              <exclusion>
                <groupId>org.apache.hbase</groupId>
                <artifactId>hbase-protocol-shaded</artifactId>
              </exclusion>
            </exclusions>
          </dependency>
        </dependencies>
      </dependencyManagement>
      <build>
        <plugins>
          <plugin>
            <artifactId>maven-dependency-plugin</artifactId>
            <executions>
              <execution>
                <id>protocol</id>
                <configuration>
                  <artifactItems>
                    <artifactItem>
                      <groupId>org.apache.hbase</groupId>
                      <artifactId>hbase-shaded-client</artifactId>
                      <version>${hbase.version}</version>
                      <includes>org/apache/hadoop/hbase/shaded/protobuf/generated/**</includes>
                    </artifactItem>
                  </artifactItems>
                  <!-- By default Maven writes this file beside the sources. -->
                  <markersDirectory>${outputDirectory}</markersDirectory>
                </configuration>
              </execution>
            </executions>
          </plugin>
        </plugins>
      </build>
    </profile>
  </profiles>
</project>
