<!-- The judge with its audit log, for tests/security/audit.rs. -->
<configuration>
  <appender name="out" class="ch.qos.logback.core.ConsoleAppender">
    <encoder><pattern>%d{ISO8601} [myid:%X{myid}] - %-5p [%t:%C{1}@%L] - %m%n</pattern></encoder>
  </appender>
  <logger name="org.apache.zookeeper.audit" level="INFO"/>
  <root level="WARN"><appender-ref ref="out"/></root>
</configuration>
