// Package langs runs the scenarios in README.md with Python, Node.js and Java clients. Each client
// library has a worker program that runs one role and prints events to stdout. The tests start and
// kill brokers and workers and verify the events.
package langs
