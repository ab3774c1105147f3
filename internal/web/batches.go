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
// during the call. It returns errNeedsPermit if the batch is large and permit is not held.
func eachRecord(batch protocol.Batch, permit *readPermit, visit func(*protocol.Record) bool) error {
	if batch.Count() == 0 { // Compaction can leave empty batches.
		return nil
	}
	it := permit.decompress(batch)
	defer it.Close()
	var r protocol.Record
	for it.Next(&r) {
		if !visit(&r) {
			return nil
		}
	}
	switch {
	case !errors.Is(it.Err(), protocol.ErrTooLarge):
		return it.Err()
	case permit.allowsLargeRead():
		return errBatchTooLarge
	}
	return errNeedsPermit
}
