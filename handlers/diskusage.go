package handlers

import (
	"errors"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/spec/diskusage"
	"minikafka/internal/spec/privatetag"
	"minikafka/logstore"
)

// diskUsageByDir returns the usage of each readable log directory, if req asks for it.
func (h *Handlers) diskUsageByDir(req *kmsg.DescribeLogDirsRequest) map[string]diskusage.Dir {
	if !privatetag.DiskUsage.Request().IsSet(&req.UnknownTags) {
		return nil
	}
	byDir := map[string]diskusage.Dir{}
	for _, d := range h.Store.DirStatuses() {
		if usage, err := h.Store.DiskUsage(d.Path); err == nil {
			byDir[d.Path] = usage
		}
	}
	return byDir
}

func serveStrayDeletion(c *extensionCall, paths []string) (failure string, _ bool) {
	for _, path := range paths {
		remove := c.h.Store.DeleteStray
		if strings.HasPrefix(path, logstore.LossRefPrefix) {
			remove = c.h.Store.DeleteLossFile
		}
		if err := remove(path); err != nil {
			return err.Error(), true
		}
	}
	return "", true
}

func rejectStrayDeletion(c *extensionCall, err *apiError) {
	failure := "the principal needs the Alter ACL on the cluster"
	if errors.Is(err.Code, kerr.InvalidRequest) {
		failure = "invalid list of stray logs"
	}
	privatetag.DeleteStrayLogs.Response().Set(unknownTags(c.resp), failure)
}
