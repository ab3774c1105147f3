// Package batches sends valid and damaged record batches to Apache Kafka, and checks that Mini Kafka
// accepts none that Kafka rejects. The damage follows the structure of the records and of each codec.
//
// With -update, the test records the batches and Kafka's verdicts in protocol/testdata, where the quick
// tests check them. Run it after an upgrade of Kafka or of a compression library:
//
//	go test -count=1 -v -run TestKafkaVerdicts -update -mutations 100000
package batches
