<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>org.springframework.boot</groupId>
    <artifactId>spring-boot-starter-parent</artifactId>
    <version>4.1.1</version>
    <relativePath/>
  </parent>
  <groupId>example</groupId>
  <artifactId>billing</artifactId>
  <version>1</version>
  <repositories>
    <!-- Mini Kafka is not on Maven Central. "make package NAME=java" creates this directory. -->
    <repository>
      <id>minikafka</id>
      <url>${project.baseUri}../../bin/packages/maven</url>
      <releases><updatePolicy>always</updatePolicy></releases>
    </repository>
  </repositories>
  <dependencies>
    <!-- The range selects the version that you have built. -->
    <dependency>
      <groupId>localhost.minikafka</groupId>
      <artifactId>minikafka-junit</artifactId>
      <version>[0,)</version>
      <scope>test</scope>
    </dependency>
    <dependency>
      <groupId>org.springframework.boot</groupId>
      <artifactId>spring-boot-starter-kafka</artifactId>
    </dependency>
    <dependency>
      <groupId>org.springframework.boot</groupId>
      <artifactId>spring-boot-starter-test</artifactId>
      <scope>test</scope>
    </dependency>
  </dependencies>
</project>
