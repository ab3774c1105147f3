package fsm

import (
	"slices"
	"strings"

	"github.com/cockroachdb/datadriven"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/metadata"
)

// features: features [name=level …] [down|unsafe] [validate-only]
func (s *story) features(d *datadriven.TestData) []metadata.Record {
	req := kmsg.NewPtrUpdateFeaturesRequest()
	req.Version, req.ValidateOnly = 2, d.HasArg("validate-only")
	kind := int8(1 + slices.Index([]string{"", "down", "unsafe"}, strings.Join(list(d, "by"), "")))
	for _, name := range []string{"eligible.leader.replicas.version", "group.version", "kraft.version", "metadata.version", "transaction.version", "x"} {
		for _, level := range list(d, name) {
			req.FeatureUpdates = append(req.FeatureUpdates, kmsg.UpdateFeaturesRequestFeatureUpdate{Feature: name, MaxVersionLevel: int16(number(level)), UpgradeType: kind})
		}
	}
	records, resp := s.machine.updateFeatures(s.view(), req)
	s.answer("features", resp.ErrorCode, resp.ErrorMessage)
	if s.controls != nil {
		s.out.WriteString("the voters are named in the log\n")
		s.image, s.controls = s.image.WithQuorum([]metadata.ControlRecord{&metadata.KRaftVersionRecord{KRaftVersion: 1}}), nil
	}
	return records
}

func (s *story) unregister(d *datadriven.TestData) []metadata.Record {
	req := kmsg.NewPtrUnregisterBrokerRequest()
	req.BrokerID = int32(number(d.CmdArgs[0].Key))
	records, resp := s.machine.unregisterBroker(s.view(), req)
	s.answer(d.CmdArgs[0].Key, resp.ErrorCode, resp.ErrorMessage)
	return records
}
