// Package wire is the transport of stage 2: framing, request headers, a TCP server and a client
// connection for the Kafka protocol.
//
// 第 2 阶段的传输层：Kafka 协议的分帧、请求头、TCP 服务端和客户端连接。
package wire

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// MaxFrameBytes is the largest payload that ReadFrame accepts.
//
// MaxFrameBytes 是 ReadFrame 接受的最大帧长。
const MaxFrameBytes = 16 << 20

// ErrMalformed reports bytes that violate the protocol.
//
// ErrMalformed 表示收到的字节不符合协议。
var ErrMalformed = errors.New("malformed frame")

// ReadFrame reads one frame, a big-endian int32 size followed by that many bytes, and returns the
// payload. It reads nothing beyond the frame. A negative size or one above MaxFrameBytes is
// ErrMalformed. It returns io.EOF if r ends before the frame, and io.ErrUnexpectedEOF if r ends inside it.
//
// ReadFrame 读取一帧（大端 int32 长度，后跟这么多字节）并返回其内容，不能多读。长度为负或超过 MaxFrameBytes 时
// 返回 ErrMalformed。r 在帧开始之前结束，返回 io.EOF；在帧中间结束，返回 io.ErrUnexpectedEOF。
//
//course:task
func ReadFrame(r io.Reader) ([]byte, error) {
	var prefix [4]byte
	if _, err := io.ReadFull(r, prefix[:]); err != nil {
		return nil, err
	}
	size := int32(binary.BigEndian.Uint32(prefix[:]))
	if size < 0 || size > MaxFrameBytes {
		return nil, fmt.Errorf("%w: size %d", ErrMalformed, size)
	}
	payload := make([]byte, size)
	_, err := io.ReadFull(r, payload)
	if errors.Is(err, io.EOF) {
		return nil, io.ErrUnexpectedEOF
	}
	return payload, err
}

// WriteFrame writes payload as one frame.
//
// WriteFrame 把 payload 写成一帧。
//
//course:task
func WriteFrame(w io.Writer, payload []byte) error {
	frame := binary.BigEndian.AppendUint32(make([]byte, 0, 4+len(payload)), uint32(len(payload)))
	_, err := w.Write(append(frame, payload...))
	return err
}
