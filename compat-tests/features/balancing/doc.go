// Package balancing runs the balancer's commands against broker processes under load. In some
// tests, the controller and all or some brokers are Apache Kafka.
package balancing
