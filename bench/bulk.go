package main

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// This file has the workloads that move as many bytes as they can.

const (
	// recordBytes is the size of a record's value. The programs in producers use it too.
	recordBytes = 1000
	// The numbers of records in a batch of 1 MB, and in one of Java's default batch.size.
	largeBatch, smallBatch = 1000, 16
)

func transferValues(bytes int, seconds, cpuSeconds float64) values {
	return values{throughput: float64(bytes) / 1e6 / seconds, cpuPerGB: cpuSeconds / (float64(bytes) / 1e9)}
}

// measureWrites measures produce on a new topic. The time includes a final sync, so that a broker
// gains nothing from records that are still in the page cache.
func (t *trial) measureWrites(partitions int, produce func(topic string) (records int, err error)) (values, error) {
	return t.withBulkTopic(partitions, func(topic string) (values, error) {
		var records int
		u, err := t.measure(func() (err error) {
			records, err = produce(topic)
			return errors.Join(err, syncFileSystem(t.dir))
		})
		return transferValues(records*recordBytes, u.seconds, u.brokerCPU), err
	})
}

// produceRaw sends batches of the given number of records for the trial's duration. Each node gets
// its own connection, so topic must have one partition per node.
func (t *trial) produceRaw(topic string, batchRecords int) (records int, err error) {
	batch, more := recordBatch(batchRecords, recordBytes), lasting(t.duration)
	errs := make([]error, len(t.cluster.nodes))
	var batches atomic.Int64
	var wg sync.WaitGroup
	for partition, leader := range t.cluster.nodes {
		wg.Go(func() {
			conn, err := dialRaw(t.ctx, localAddress(leader.port))
			if err != nil {
				errs[partition] = err
				return
			}
			defer conn.Close()
			acknowledged, err := conn.produce(topic, int32(partition), batch, more)
			batches.Add(int64(acknowledged))
			errs[partition] = err
		})
	}
	wg.Wait()
	return int(batches.Load()) * batchRecords, errors.Join(errs...)
}

func rawProduce(batchRecords int) workload {
	return func(t *trial) (values, error) {
		produce := func(topic string) (int, error) { return t.produceRaw(topic, batchRecords) }
		return t.measureWrites(len(t.cluster.nodes), produce)
	}
}

// measureDisk appends to a file on one thread, and syncs it continuously on another.
func measureDisk(t *trial) (values, error) {
	const maxWaitingChunks = 64
	f, err := os.Create(filepath.Join(t.dir, "appended"))
	if err != nil {
		return nil, err
	}
	chunk, written := generatePayload(1<<20), 0
	u, err := t.measure(func() (err error) {
		unsynced, synced := make(chan struct{}, maxWaitingChunks), make(chan error)
		go func() {
			var err error
			for range unsynced {
				for len(unsynced) > 0 {
					<-unsynced
				}
				err = cmp.Or(err, unix.Fdatasync(int(f.Fd())))
			}
			synced <- err
		}()
		for more := lasting(t.duration); err == nil && more(written); written += len(chunk) {
			_, err = f.Write(chunk)
			unsynced <- struct{}{}
		}
		close(unsynced)
		return errors.Join(err, <-synced)
	})
	return values{throughput: float64(written) / 1e6 / u.seconds}, errors.Join(err, f.Close(), os.Remove(f.Name()))
}

// measureFetch reads a partition of 256 MB repeatedly, or a smaller one in a very short run.
func measureFetch(t *trial) (values, error) {
	const batchRecords, fetchBytes = 64, 4 << 20
	batches := max(1, int(4000*min(t.duration, time.Second).Seconds()))
	batch := recordBatch(batchRecords, recordBytes)
	conn, err := dialRaw(t.ctx, t.cluster.addr())
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return t.withBulkTopic(1, func(topic string) (values, error) {
		_, err := conn.produce(topic, 0, batch, func(sent int) bool { return sent < batches })
		if err := errors.Join(err, syncFileSystem(t.dir)); err != nil {
			return nil, err
		}
		read := 0
		u, err := t.measure(func() error {
			for next, more := 0, lasting(t.duration); more(read); {
				// The record at offset 0 is that of primePartitions.
				n, err := conn.fetch(topic, int64(1+next*batchRecords), fetchBytes)
				if err != nil {
					return err
				}
				read += n
				next = (next + n/len(batch)) % batches
			}
			return nil
		})
		return transferValues(read, u.seconds, u.brokerCPU), err
	})
}

// syncFileSystem writes the dirty pages of the file system that holds dir.
func syncFileSystem(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	return os.NewSyscallError("syncfs", unix.Syncfs(int(f.Fd())))
}
