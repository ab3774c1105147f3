package protocol

import (
	"encoding/binary"
	"io"
)

// recompress re-encodes a valid batch with the target codec and sequential offset deltas. It
// returns ErrTooLarge if the result exceeds max.message.bytes. Records stream through a fixed-size
// buffer, because a small batch can decompress to a very large size.
func recompress(b Batch, target Codec, o *ValidateOptions) (Batch, error) {
	in, err := openDecompressStream(
		b.Codec(), b.Body(), max(MaxDecompressedBytes, int64(o.MaxDecompressedBytes)+binary.MaxVarintLen32),
	)
	if err != nil {
		return nil, err
	}

	defer in.close()
	out := limitedBuffer{append(make([]byte, 0, len(b)), b[:BatchHeaderSize]...), int(o.MaxMessageBytes)}
	err = compress(&out, target, o.CompressionLevel, func(w io.Writer) error {
		scratch := make([]byte, 0, 4*binary.MaxVarintLen64)
		for index := range b.Count() {
			if err := copyRecord(w, in, index, scratch); err != nil {
				return mapStreamError(err)
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}

	binary.BigEndian.PutUint32(out.b[lengthPos:], uint32(len(out.b)-LogOverhead))
	out.b[attributesPos] = 0
	out.b[attributesPos+1] = out.b[attributesPos+1]&^attrCodecMask | byte(target)
	Batch(out.b).SetCRC()
	return out.b, nil
}

// copyRecord copies the next record with a new offset delta. scratch is a buffer for the record's
// leading fields.
func copyRecord(w io.Writer, in *decompressStream, offsetDelta int32, scratch []byte) error {
	var err error
	varint := func() (v int64) {
		if err == nil {
			v, err = in.readVarint(lenientIntBytes)
		}
		return v
	}
	size := varint()
	end := in.consumedBytes() + size
	if err == nil {
		_, err = in.ReadByte() // Skip the unused record attributes.
	}

	timestampDelta := varint()
	varint() // Skip the original offset delta.
	if err != nil {
		return err
	}

	rest := end - in.consumedBytes()
	fields := binary.AppendVarint(append(scratch, 0), timestampDelta)
	fields = binary.AppendVarint(fields, int64(offsetDelta))
	if _, err := w.Write(binary.AppendVarint(fields[len(fields):], int64(len(fields))+rest)); err != nil {
		return err
	}
	if _, err := w.Write(fields); err != nil {
		return err
	}
	return in.copyTo(w, rest)
}
