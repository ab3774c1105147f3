package wire

import (
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Header is a request header, version 1.
//
// Header 是请求头（v1）。
type Header struct {
	APIKey        int16
	APIVersion    int16
	CorrelationID int32
	ClientID      string
}

// ParseHeader decodes the fields of Header, in order, and returns the rest of the payload. Integers
// are big-endian. A string is an int16 length and that many bytes; a client ID of length -1 is null
// and becomes "". Truncated or invalid input is ErrMalformed.
//
// ParseHeader 依次解码 Header 的各字段，并返回剩余的请求体。整数为大端序；字符串是 int16 长度加内容，
// client ID 的长度为 -1 表示 null，按 "" 处理。输入不完整或不合法时返回 ErrMalformed。
//
//course:task
func ParseHeader(payload []byte) (h Header, body []byte, err error) {
	d := decoder{data: payload}
	h.APIKey = d.int16()
	h.APIVersion = d.int16()
	h.CorrelationID = d.int32()
	if length := d.int16(); length != -1 {
		h.ClientID = string(d.bytes(int(length)))
	}
	return h, d.data, d.err
}

// ParseMetadataRequest decodes the body of a Metadata request, versions 1 to 5, without kmsg's
// decoder. The body is an int32 count and that many topic names. A count of -1 asks for all topics
// and leaves Topics nil; a count of 0 asks for none and makes Topics empty but not nil. From version
// 4, one byte follows for AllowAutoTopicCreation, which is true in earlier versions. Truncated or
// invalid input is ErrMalformed.
//
// ParseMetadataRequest 手工解码 Metadata 请求体（v1 到 v5）：int32 的个数，后跟这么多个 Topic 名。
// 个数为 -1 表示“全部 Topic”，Topics 为 nil；为 0 表示“一个也不要”，Topics 为空切片但不是 nil。
// 从 v4 起末尾多一个字节 AllowAutoTopicCreation，更早的版本视为 true。输入不完整或不合法时返回 ErrMalformed。
//
//course:task
func ParseMetadataRequest(version int16, body []byte) (*kmsg.MetadataRequest, error) {
	d := decoder{data: body}
	req := &kmsg.MetadataRequest{Version: version, AllowAutoTopicCreation: true}
	count := d.int32()
	if count < -1 {
		return nil, ErrMalformed
	}
	if count >= 0 {
		req.Topics = []kmsg.MetadataRequestTopic{} // The count is untrusted, so no preallocation; 个数不可信，不能用来预分配
	}
	for i := int32(0); i < count && d.err == nil; i++ {
		name := string(d.bytes(int(d.int16())))
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	if version >= 4 {
		req.AllowAutoTopicCreation = d.bytes(1)[0] != 0
	}
	return req, d.err
}

// decoder consumes a byte slice. After an error it returns zeros, so callers check err only once.
//
// decoder 逐个字段读取字节切片。出错之后一律返回零值，所以调用方只需在最后检查一次 err。
//
//course:solution
type decoder struct {
	data []byte
	err  error
}

//course:solution
func (d *decoder) bytes(n int) []byte {
	if d.err != nil || n < 0 || n > len(d.data) {
		d.err = ErrMalformed
		return make([]byte, 4)
	}
	field := d.data[:n]
	d.data = d.data[n:]
	return field
}

//course:solution
func (d *decoder) int16() int16 { return int16(binary.BigEndian.Uint16(d.bytes(2))) }

//course:solution
func (d *decoder) int32() int32 { return int32(binary.BigEndian.Uint32(d.bytes(4))) }
