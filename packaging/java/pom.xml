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
  <!-- A project inherits none of these. Only minikafka.spring uses Spring and Kafka's client. It is compiled with the
       versions of Spring Boot 3, and also runs with those of Spring Boot 4. -->
  <dependencies>
    <dependency>
      <groupId>org.junit.jupiter</groupId>
      <artifactId>junit-jupiter-api</artifactId>
      <version>5.14.4</version>
      <scope>provided</scope>
    </dependency>
    <dependency>
      <groupId>org.springframework</groupId>
      <artifactId>spring-context</artifactId>
      <version>6.2.12</version>
      <scope>provided</scope>
    </dependency>
    <dependency>
      <groupId>org.springframework</groupId>
      <artifactId>spring-test</artifactId>
      <version>6.2.12</version>
      <scope>provided</scope>
    </dependency>
    <dependency>
      <groupId>org.springframework.kafka</groupId>
      <artifactId>spring-kafka-test</artifactId>
      <version>3.3.10</version>
      <scope>provided</scope>
      <exclusions><exclusion><groupId>*</groupId><artifactId>*</artifactId></exclusion></exclusions>
    </dependency>
    <dependency>
      <groupId>org.apache.kafka</groupId>
      <artifactId>kafka-clients</artifactId>
      <version>3.9.1</version>
      <scope>provided</scope>
      <exclusions><exclusion><groupId>*</groupId><artifactId>*</artifactId></exclusion></exclusions>
    </dependency>
  </dependencies>
  <profiles/>
</project>
