// Package balancing runs the balancer's commands against broker processes under load. With
// -brokers=kafka or -brokers=mixed, the controller and all or some brokers are Apache Kafka.
package balancing
