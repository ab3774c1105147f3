package kafkatools

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const metadataVersion = "metadata.version"

// metadataVersions are the names of the levels of metadata.version from 7 on. The last is not in production yet.
func metadataVersions() []string {
	return []string{
		"3.3-IV3", "3.4-IV0", "3.5-IV0", "3.5-IV1", "3.5-IV2", "3.6-IV0", "3.6-IV1", "3.6-IV2", "3.7-IV0", "3.7-IV1", "3.7-IV2", "3.7-IV3",
		"3.7-IV4", "3.8-IV0", "3.9-IV0", "4.0-IV0", "4.0-IV1", "4.0-IV2", "4.0-IV3", "4.1-IV0", "4.1-IV1", "4.2-IV0", "4.2-IV1", "4.3-IV0",
		"4.4-IV0", "4.4-IV1", "4.4-IV2", "4.5-IV0",
	}
}

const firstMetadataVersion = 7

// metadataLevel is the level of a metadata version: 4.4-IV2, or 4.4 for the last one of a release.
func metadataLevel(name string) (int16, bool) {
	level, ok := int16(0), false
	for i, known := range metadataVersions() {
		if release, _, _ := strings.Cut(known, "-"); known == name || release == name {
			level, ok = int16(i+firstMetadataVersion), true
		}
	}
	return level, ok
}

// metadataName is the name of a level, if it has one.
func metadataName(level int16) (string, bool) {
	i := int(level) - firstMetadataVersion
	if i < 0 || i >= len(metadataVersions()) {
		return "", false
	}
	return metadataVersions()[i], true
}

// featureLevels are the features beside metadata.version in Kafka's order. since is, for each level from 1 on, the metadata version from which it is the default.
func featureLevels() []featureLevel {
	return []featureLevel{
		{"kraft.version", []int16{21}, 0},
		{"transaction.version", []int16{24, 24}, 0},
		{"group.version", []int16{22}, 0},
		{"eligible.leader.replicas.version", []int16{26}, 23},
		{"share.version", []int16{28, 31}, 0},
		{"streams.version", []int16{29}, 0},
	}
}

type featureLevel struct {
	name  string
	since []int16
	needs int16 // the metadata version that its levels need, if any
}

// byDefault is the level of a new cluster of a metadata version.
func (f featureLevel) byDefault(metadata int16) (level int16) {
	for i, since := range f.since {
		if since <= metadata {
			level = int16(i + 1)
		}
	}
	return level
}

// Features is kafka-features.
func Features() *cobra.Command {
	change := func(f *pflag.FlagSet) {
		f.String("metadata", "", "the old way to say --feature metadata.version=…, with a name like 4.0-IV3")
		f.String("release-version", "", "all features as a new cluster of this release has them")
		f.StringArray("feature", nil, "feature=level")
		f.Bool("dry-run", false, "ask only whether it can be done")
	}
	lower := func(f *pflag.FlagSet) {
		change(f)
		f.Bool("unsafe", false, "also where metadata are lost")
	}
	release := func(f *pflag.FlagSet) { f.String("release-version", "4.4-IV2", "the release") }
	cmd := group("features", "This tool manages feature flags in Kafka.",
		subcommand("describe", "Describes the current active feature flags.", func(f *pflag.FlagSet) {
			f.Int("node-id", 0, "the node that is asked; any when it is not given")
		}, describeFeatures),
		subcommand("upgrade", "Upgrade one or more feature flags.", change, changeFeatures("upgrade")),
		subcommand("downgrade", "Downgrade one or more feature flags.", lower, changeFeatures("downgrade")),
		subcommand("disable", "Disable one or more feature flags. This is the same as downgrading the version to zero.", func(f *pflag.FlagSet) {
			f.StringArray("feature", nil, "the feature")
			f.Bool("unsafe", false, "also where metadata are lost")
			f.Bool("dry-run", false, "ask only whether it can be done")
		}, changeFeatures("disable")),
		subcommand("version-mapping", "Print the features of a new cluster of a release", release, mapVersion),
		subcommand("feature-dependencies", "Print what a level of a feature needs", func(f *pflag.FlagSet) {
			f.StringArray("feature", nil, "feature=level")
		}, featureDependencies, "feature"))
	cmd.Annotations = map[string]string{"terse": "yes"}
	return cmd
}

func describeFeatures(l *line, a *admin) error {
	var to asker = a.Client
	switch {
	case a.direct != nil:
		to = a.direct
	case l.has("node-id"):
		to = a.Broker(l.number("node-id"))
	}
	req := kmsg.NewPtrApiVersionsRequest()
	req.ClientSoftwareName, req.ClientSoftwareVersion = "minikafka-tools", KafkaVersion
	answer, err := to.Request(a.ctx, req)
	if err != nil {
		return unreachable(err, req)
	}
	resp := answer.(*kmsg.ApiVersionsResponse)
	if err := refusal(resp.ErrorCode, nil); err != nil {
		return err
	}
	final := map[string]int16{}
	for _, f := range resp.FinalizedFeatures {
		final[f.Name] = f.MaxVersionLevel
	}
	slices.SortFunc(resp.SupportedFeatures, func(a, b kmsg.ApiVersionsResponseSupportedFeature) int { return cmp.Compare(a.Name, b.Name) })
	epoch := "-"
	if resp.FinalizedFeaturesEpoch >= 0 {
		epoch = strconv.FormatInt(resp.FinalizedFeaturesEpoch, 10)
	}
	for _, f := range resp.SupportedFeatures {
		l.printf("Feature: %-40s  SupportedMinVersion: %-15s  SupportedMaxVersion: %-15s  FinalizedVersionLevel: %-15s  Epoch: %s\n",
			f.Name, levelText(f.Name, f.MinVersion), levelText(f.Name, f.MaxVersion), levelText(f.Name, final[f.Name]), epoch)
	}
	return nil
}

func levelText(feature string, level int16) string {
	if feature != metadataVersion {
		return strconv.Itoa(int(level))
	}
	if name, ok := metadataName(level); ok {
		return name
	}
	return fmt.Sprintf("UNKNOWN %d", level)
}

// nameAndLevel reads feature=level.
func nameAndLevel(text string) (string, int16, error) {
	name, level, ok := strings.Cut(text, "=")
	if !ok {
		return "", 0, fmt.Errorf("Can't parse feature=level string %s: equals sign not found.", text)
	}
	n, err := strconv.ParseInt(strings.TrimSpace(level), 10, 16)
	if err != nil {
		return "", 0, fmt.Errorf("Can't parse feature=level string %s: unable to parse %s as a short.", text, strings.TrimSpace(level))
	}
	return strings.TrimSpace(name), int16(n), nil
}

// metadataOption is the level that --metadata or --release-version names.
func metadataOption(name string) (int16, error) {
	level, ok := metadataLevel(name)
	if !ok {
		return 0, fmt.Errorf("Unknown metadata.version '%s'. Supported metadata.version are: %s", name, strings.Join(metadataVersions(), ", "))
	}
	return level, nil
}

// wantedLevels are the levels that a line of upgrade, downgrade or disable asks for.
func wantedLevels(l *line, verb string) (map[string]int16, error) {
	levels := map[string]int16{}
	if verb != "disable" && l.has("release-version") {
		if l.count("metadata", "feature") > 0 {
			return nil, errors.New("Can not specify `release-version` with other feature flags.")
		}
		level, err := metadataOption(l.value("release-version"))
		if err != nil {
			return nil, err
		}
		levels[metadataVersion] = level
		for _, f := range featureLevels() {
			if level := f.byDefault(level); level > 0 || verb != "upgrade" {
				levels[f.name] = level
			}
		}
		return levels, nil
	}
	if verb != "disable" && l.has("metadata") {
		l.printf(" `metadata` flag is deprecated and may be removed in a future release.\n")
		level, err := metadataOption(l.value("metadata"))
		if err != nil {
			return nil, err
		}
		levels[metadataVersion] = level
	}
	for _, text := range l.values("feature") {
		name, level, err := text, int16(0), error(nil)
		if verb != "disable" {
			name, level, err = nameAndLevel(text)
		}
		if err != nil {
			return nil, err
		}
		if _, twice := levels[name]; twice {
			return nil, fmt.Errorf("Feature %s was specified more than once.", name)
		}
		levels[name] = level
	}
	if len(levels) == 0 {
		return nil, fmt.Errorf("You must specify at least one feature to %s", verb)
	}
	return levels, nil
}

// The ways to change a feature's level.
const (
	upgrade         = 1
	safeDowngrade   = 2
	unsafeDowngrade = 3
)

func changeFeatures(verb string) func(*line, *admin) error {
	return func(l *line, a *admin) error {
		levels, err := wantedLevels(l, verb)
		if err != nil {
			return err
		}
		req := kmsg.NewPtrUpdateFeaturesRequest()
		req.TimeoutMillis, req.ValidateOnly = 60000, l.has("dry-run")
		names := make([]string, 0, len(levels))
		for name, level := range levels {
			names = append(names, name)
			update := kmsg.NewUpdateFeaturesRequestFeatureUpdate()
			update.Feature, update.MaxVersionLevel = name, level
			switch {
			case verb == "upgrade":
				update.UpgradeType = upgrade
			case l.has("unsafe"):
				update.UpgradeType = unsafeDowngrade
			default:
				update.UpgradeType = safeDowngrade
			}
			req.FeatureUpdates = append(req.FeatureUpdates, update)
		}
		slices.Sort(names)
		resp, err := ask[*kmsg.UpdateFeaturesResponse](a, req)
		if err != nil {
			return err
		}
		refused := map[string]error{} // by brokers before 4.0, which answer for each feature
		for _, r := range resp.Results {
			refused[r.Feature] = refusal(r.ErrorCode, r.ErrorMessage)
		}
		failed := 0
		for _, name := range names {
			err := cmp.Or(refusal(resp.ErrorCode, resp.ErrorMessage), refused[name])
			if err != nil {
				failed++
			}
			l.printf("%s\n", changed(verb, name, levels[name], l.has("dry-run"), err))
		}
		if failed > 0 {
			return fmt.Errorf("%d out of %d operation(s) failed.", failed, len(levels))
		}
		return nil
	}
}

// changed says what became of a feature.
func changed(verb, name string, level int16, dryRun bool, err error) string {
	what := fmt.Sprintf("%s %s to %d", verb, name, level)
	done := fmt.Sprintf("%sd to %d.", verb, level)
	if verb == "disable" {
		what, done = "disable "+name, "disabled."
	}
	switch {
	case err != nil && dryRun:
		return fmt.Sprintf("Can not %s. %v", what, err)
	case err != nil:
		return fmt.Sprintf("Could not %s. %v", what, err)
	case dryRun:
		return name + " can be " + done
	}
	return name + " was " + done
}

func mapVersion(l *line, _ *admin) error {
	release := l.value("release-version")
	level, err := metadataOption(release)
	if err != nil {
		return err
	}
	l.printf("metadata.version=%d (%s)\n", level, release)
	for _, f := range featureLevels() {
		l.printf("%s=%d\n", f.name, f.byDefault(level))
	}
	return nil
}

func featureDependencies(l *line, _ *admin) error {
	for _, text := range l.values("feature") {
		name, level, err := nameAndLevel(text)
		if err != nil {
			return err
		}
		if name == metadataVersion {
			release, ok := metadataName(level)
			if !ok {
				return fmt.Errorf("Unknown metadata.version %d", level)
			}
			l.printf("%s=%d (%s) has no dependencies.\n", name, level, release)
			continue
		}
		i := slices.IndexFunc(featureLevels(), func(f featureLevel) bool { return f.name == name })
		if i < 0 {
			return fmt.Errorf("Unknown feature: %s", name)
		}
		f := featureLevels()[i]
		if level < 0 || int(level) > len(f.since) {
			return fmt.Errorf("No feature:%s with feature level %d", name, level)
		}
		if f.needs == 0 || level == 0 {
			l.printf("%s=%d has no dependencies.\n", name, level)
			continue
		}
		release, _ := metadataName(f.needs)
		l.printf("%s=%d requires:\n    %s=%d (%s)\n", name, level, metadataVersion, f.needs, release)
	}
	return nil
}
