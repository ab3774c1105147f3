package web

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"iter"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The bytes of a batch before its records: offset and length, and the rest of the head.
const (
	batchPrefix = 12
	batchHead   = 61
)

// maxBatchBytes is the largest batch, decompressed, whose records are shown: a small one can grow a thousand times.
const maxBatchBytes = 16 << 20

var errShortRecord = errors.New("a record ends before its fields do")

var errLargeBatch = fmt.Errorf("its records take more than %d MiB when they are decompressed: read them with a consumer", maxBatchBytes>>20)

// Bits of a batch's attributes.
const (
	codecBits        = 0x07
	logAppendTimeBit = 0x08
	transactionalBit = 0x10
	controlBit       = 0x20
)

// eachBatch calls visit with the batches of a fetch answer, until it returns false. The last one may be cut off: it is left out.
func eachBatch(src []byte, visit func(*kmsg.RecordBatch) bool) error {
	for len(src) >= batchHead {
		size := batchPrefix + int(int32(binary.BigEndian.Uint32(src[8:])))
		if size < batchHead {
			return fmt.Errorf("a batch of %d bytes", size)
		}
		if size > len(src) {
			return nil
		}
		if magic := src[16]; magic != 2 {
			return fmt.Errorf("records have format %d, of before Apache Kafka 0.11: read them with a consumer", magic)
		}
		var batch kmsg.RecordBatch
		if err := batch.UnsafeReadFrom(src[:size]); err != nil {
			return err
		}
		if !visit(&batch) {
			return nil
		}
		src = src[size:]
	}
	return nil
}

// entry is a record as it lies in a batch.
type entry struct {
	timeDelta   int64
	offsetDelta int64
	key, value  []byte
	headerCount int
	headerBytes []byte
}

// headers are all names and values, one after the other: a record can have millions.
func (e *entry) headers() iter.Seq2[[]byte, []byte] {
	return func(yield func(name, value []byte) bool) {
		f := fields{left: e.headerBytes}
		for range e.headerCount {
			if !yield(f.bytes(), f.bytes()) {
				return
			}
		}
	}
}

// eachRecord calls visit with the records of a batch; they are valid until it returns.
func eachRecord(batch *kmsg.RecordBatch, visit func(*entry) bool) error {
	records, err := decompress(batch.Records, batch.Attributes&codecBits)
	if err != nil {
		return err
	}
	for range batch.NumRecords {
		length, n := binary.Varint(records)
		if n <= 0 || length < 0 || length > int64(len(records)-n) {
			return errors.New("the batch ends within a record")
		}
		size := n + int(length)
		record, err := readEntry(records[n:size])
		if err != nil {
			return err
		}
		if !visit(record) {
			return nil
		}
		records = records[size:]
	}
	return nil
}

// readEntry reads what is behind a record's length. kmsg would do it, too, but makes room for as many headers as a record claims to have:
// 16 MiB of zeros would take 640 MiB.
func readEntry(src []byte) (*entry, error) {
	if len(src) == 0 {
		return nil, errShortRecord
	}
	f := fields{left: src[1:]} // behind the attributes, which have no meaning yet
	e := &entry{timeDelta: f.number(), offsetDelta: f.number(), key: f.bytes(), value: f.bytes()}
	count := f.number()
	if f.bad || count < 0 || count > int64(len(f.left)) {
		return nil, errShortRecord
	}
	e.headerCount, e.headerBytes = int(count), f.left
	for range 2 * e.headerCount {
		f.bytes()
	}
	if f.bad {
		return nil, errShortRecord
	}
	return e, nil
}

// fields reads what a record is made of. After the first one that is not there, bad is set and all others are empty.
type fields struct {
	left []byte
	bad  bool
}

func (f *fields) number() int64 {
	n, size := binary.Varint(f.left)
	if size <= 0 {
		f.left, f.bad = nil, true
		return 0
	}
	f.left = f.left[size:]
	return n
}

// bytes is nil for null.
func (f *fields) bytes() []byte {
	n := f.number()
	if n < 0 || f.bad {
		return nil
	}
	if n > int64(len(f.left)) {
		f.left, f.bad = nil, true
		return nil
	}
	b := f.left[:n:n]
	f.left = f.left[n:]
	return b
}

// decompress never takes more than maxBatchBytes.
func decompress(src []byte, codec int16) ([]byte, error) {
	switch codec {
	case 0:
		return src, nil
	case 1:
		r, err := gzip.NewReader(bytes.NewReader(src))
		if err != nil {
			return nil, err
		}
		return readBounded(r)
	case 2:
		return decompressSnappy(src)
	case 3:
		return readBounded(lz4.NewReader(bytes.NewReader(src)))
	case 4:
		r, err := zstd.NewReader(bytes.NewReader(src), zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true), zstd.WithDecoderMaxMemory(maxBatchBytes))
		if err != nil {
			return nil, err
		}
		defer r.Close()
		return readBounded(r)
	}
	return nil, fmt.Errorf("codec %d is not known", codec)
}

func readBounded(r io.Reader) ([]byte, error) {
	all, err := io.ReadAll(io.LimitReader(r, maxBatchBytes+1))
	if len(all) > maxBatchBytes || errors.Is(err, zstd.ErrDecoderSizeExceeded) || errors.Is(err, zstd.ErrWindowSizeExceeded) {
		return nil, errLargeBatch
	}
	return all, err
}

// decompressSnappy takes one block, or the blocks that Java clients write: a head of 16 bytes, then each block behind its length.
func decompressSnappy(src []byte) ([]byte, error) {
	if !bytes.HasPrefix(src, []byte("\x82SNAPPY\x00")) {
		return appendSnappy(nil, src)
	}
	var all []byte
	for src = src[min(16, len(src)):]; len(src) > 0; {
		if len(src) < 4 {
			return nil, io.ErrUnexpectedEOF
		}
		size := int(binary.BigEndian.Uint32(src))
		if size > len(src)-4 {
			return nil, io.ErrUnexpectedEOF
		}
		var err error
		if all, err = appendSnappy(all, src[4:4+size]); err != nil {
			return nil, err
		}
		src = src[4+size:]
	}
	return all, nil
}

func appendSnappy(all, block []byte) ([]byte, error) {
	size, err := s2.DecodedLen(block)
	if err != nil {
		return nil, err
	}
	if size > maxBatchBytes-len(all) {
		return nil, errLargeBatch
	}
	decoded, err := s2.Decode(nil, block)
	return append(all, decoded...), err
}
