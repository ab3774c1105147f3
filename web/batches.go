package web

import (
	"errors"
	"fmt"

	"minikafka/protocol"
)

// maxBatchBytes is the largest decompressed batch that the console reads. A small compressed batch
// can expand a thousandfold.
const maxBatchBytes = 16 << 20

var errBatchTooLarge = fmt.Errorf("decompressed batch exceeds %d MiB; read it with a Kafka consumer", maxBatchBytes>>20)

// eachBatch calls visit for each batch of a fetch response until visit returns false. It ignores a
// truncated final batch.
func eachBatch(src []byte, visit func(protocol.Batch) bool) error {
	for {
		batch, rest, err := protocol.NextBatch(src)
		if errors.Is(err, protocol.ErrShortBatch) {
			return nil
		}
		if err != nil || !visit(batch) {
			return err
		}
		src = rest
	}
}

// eachRecord calls visit for each record of batch until visit returns false. A record is valid only
// during the call.
func eachRecord(batch protocol.Batch, visit func(*protocol.Record) bool) error {
	if batch.Count() == 0 { // Compaction can leave empty batches.
		return nil
	}
	it := batch.IterateBuffered(maxBatchBytes)
	defer it.Close()
	var r protocol.Record
	for it.Next(&r) {
		if !visit(&r) {
			return nil
		}
	}
	if errors.Is(it.Err(), protocol.ErrTooLarge) {
		return errBatchTooLarge
	}
	return it.Err()
}
