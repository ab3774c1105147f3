<?xml version="1.0" encoding="UTF-8"?>
<!-- devtools/packages sets the version, and adds a profile for each platform that depends on its binary. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>localhost.minikafka</groupId>
  <artifactId>minikafka-junit</artifactId>
  <version>0</version>
  <name>Mini Kafka for JUnit</name>
  <description>A Kafka-compatible broker for tests, without Docker</description>
  <licenses><license><name>Apache-2.0</name></license></licenses>
  <dependencies>
    <dependency>
      <groupId>org.junit.jupiter</groupId>
      <artifactId>junit-jupiter-api</artifactId>
      <version>5.14.4</version>
      <scope>provided</scope>
    </dependency>
  </dependencies>
  <profiles/>
</project>
