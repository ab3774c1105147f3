package config

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestShareGroupAppliesAndClampsOverrides(t *testing.T) {
	v := New(map[string]string{"group.share.delivery.count.limit": "7"})
	want := ShareGroupConfig{
		SessionTimeout:     45 * time.Second,
		HeartbeatInterval:  5 * time.Second,
		AssignmentInterval: time.Second,
		MaxSize:            200,
		RecordLockDuration: 30 * time.Second,
		DeliveryCountLimit: 7,
		MaxRecordLocks:     2000,
		RenewEnabled:       true,
	}
	require.Equal(t, want, v.ShareGroup(nil))
	require.Zero(t, testing.AllocsPerRun(10, func() { v.ShareGroup(nil) }))

	want.RecordLockDuration = 15 * time.Second
	want.DeliveryCountLimit = 10
	want.RenewEnabled = false
	want.ReadCommitted = true
	want.OffsetReset, want.DeadLetterTopic = OffsetReset{Strategy: ResetEarliest}, "dlq.jobs"
	require.Equal(t, want, v.ShareGroup(map[string]string{
		"share.record.lock.duration.ms": "1000", "share.delivery.count.limit": "20", "share.partition.max.record.locks": "x",
		"share.renew.acknowledge.enable": "FALSE", "share.isolation.level": "read_committed",
		"share.auto.offset.reset": "earliest", "errors.deadletterqueue.topic.name": "dlq.jobs",
	}))
}

func TestParseOffsetResetByDuration(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"P1DT2H3M4.5S": 26*time.Hour + 3*time.Minute + 4500*time.Millisecond, "pt1h-30m": 30 * time.Minute,
		"-PT-1,25S": 1250 * time.Millisecond, "P0D": 0, "P999999999D": math.MaxInt64,
	} {
		got, ok := parseOffsetReset("by_duration:" + text)
		require.True(t, ok, text)
		require.Equal(t, OffsetReset{ResetByDuration, want}, got, text)
	}
	for _, text := range []string{"", "P", "PT", "P1DT", "-PT1H", "1H", "P1W"} {
		_, ok := parseOffsetReset("by_duration:" + text)
		require.False(t, ok, text)
	}
}

func TestShareGroupConfigsMustBeWithinBounds(t *testing.T) {
	for line, want := range map[string]string{
		"group.share.record.lock.duration.ms=2000":    "must be greater than or equal to group.share.min.record.lock.duration.ms",
		"group.share.partition.max.record.locks=5000": "must be less than or equal to group.share.max.partition.max.record.locks",
		"group.share.assignors=com.example.Assignor":  "group.share.assignors",
	} {
		_, _, err := loadFile(line)
		require.ErrorContains(t, err, want)
	}
	require.ErrorContains(t, New(nil).ValidateGroup(map[string]string{"errors.deadletterqueue.topic.name": "__x"}),
		"must not start with '__'")
}
