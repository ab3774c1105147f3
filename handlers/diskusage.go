package handlers

import (
	"encoding/json"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/spec/privatetag"
)

// maxStrayDeletionBytes limits the value of privatetag.DeleteStrayLogs in a request.
const maxStrayDeletionBytes = 1 << 20

// diskUsageByDir returns the encoded diskusage.Dir of each readable log directory, if req asks for it.
func (h *Handlers) diskUsageByDir(req *kmsg.DescribeLogDirsRequest) map[string][]byte {
	requested := false
	req.UnknownTags.Each(func(tag uint32, _ []byte) { requested = requested || tag == privatetag.DiskUsage })
	if !requested {
		return nil
	}
	encoded := map[string][]byte{}
	for _, d := range h.Store.DirStatuses() {
		if usage, err := h.Store.DiskUsage(d.Path); err == nil {
			encoded[d.Path], _ = json.Marshal(usage) // The type has no field that can fail to encode.
		}
	}
	return encoded
}

// deleteStrayLogs serves privatetag.DeleteStrayLogs. allowed is the result of the request's ACL check.
func (h *Handlers) deleteStrayLogs(
	req *kmsg.AlterReplicaLogDirsRequest, resp *kmsg.AlterReplicaLogDirsResponse, allowed bool,
) {
	req.UnknownTags.Each(func(tag uint32, value []byte) {
		if tag != privatetag.DeleteStrayLogs {
			return
		}
		var paths []string
		failure := ""
		if !allowed {
			failure = "the principal needs the Alter ACL on the cluster"
		} else if len(value) > maxStrayDeletionBytes || json.Unmarshal(value, &paths) != nil {
			paths = nil
			failure = "invalid list of stray logs"
		}
		for _, path := range paths {
			if err := h.Store.DeleteStray(path); err != nil {
				failure = err.Error()
				break
			}
		}
		resp.UnknownTags.Set(privatetag.DeleteStrayLogs, []byte(failure))
	})
}
