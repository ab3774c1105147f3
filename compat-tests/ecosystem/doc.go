// Package ecosystem has one test for each product that works with Kafka: the product runs as its makers publish it, on a broker of ours
// that is killed in the middle of the work. README.md says how, and docs/guides/integrations.md what came of it.
package ecosystem
