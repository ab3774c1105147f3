package fsm

import (
	"slices"
	"strings"

	"github.com/cockroachdb/datadriven"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/server/metadata"
)

// updateFeatures runs the script command: features [NAME=LEVEL ...] [by=down|unsafe]
// [validate-only]
func (s *scenario) updateFeatures(d *datadriven.TestData) []metadata.Record {
	req := kmsg.NewPtrUpdateFeaturesRequest()
	req.Version, req.ValidateOnly = 2, d.HasArg("validate-only")
	kind := int8(1 + slices.Index([]string{"", "down", "unsafe"}, strings.Join(argValues(d, "by"), "")))
	for _, name := range []string{
		"eligible.leader.replicas.version", "group.version", "kraft.version", "metadata.version", "transaction.version",
		"x",
	} {
		for _, level := range argValues(d, name) {
			req.FeatureUpdates = append(req.FeatureUpdates, kmsg.UpdateFeaturesRequestFeatureUpdate{
				Feature:         name,
				MaxVersionLevel: int16(mustAtoi(level)),
				UpgradeType:     kind,
			})
		}
	}
	records, resp := s.machine.updateFeatures(s.view(), req)
	s.printResult("features", resp.ErrorCode, resp.ErrorMessage)
	if s.controls != nil {
		s.out.WriteString("+ voter set\n")
		s.image = s.image.WithQuorum([]metadata.ControlRecord{&metadata.KRaftVersionRecord{KRaftVersion: 1}})
		s.controls = nil
	}
	return records
}

func (s *scenario) unregisterBroker(d *datadriven.TestData) []metadata.Record {
	req := kmsg.NewPtrUnregisterBrokerRequest()
	req.BrokerID = int32(mustAtoi(d.CmdArgs[0].Key))
	records, resp := s.machine.unregisterBroker(s.view(), req)
	s.printResult(d.CmdArgs[0].Key, resp.ErrorCode, resp.ErrorMessage)
	return records
}
