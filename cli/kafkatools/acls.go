package kafkatools

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ACLs is kafka-acls.
func ACLs() *cobra.Command {
	return command("acls", "This tool helps to manage acls on kafka.", func(f *pflag.FlagSet) {
		f.String("bootstrap-server", "", "the brokers to connect to first, host:port[,host:port…]")
		f.String("bootstrap-controller", "", "the controllers to connect to instead")
		optional(f, "command-config", "a file with properties of the client")
		f.Bool("add", false, "add rules")
		f.Bool("remove", false, "remove rules; without principals: all of the resource")
		f.Bool("list", false, "print the rules of a resource, or all")
		f.StringArray("topic", nil, "a topic, or * for all")
		f.StringArray("group", nil, "a group, or * for all")
		f.StringArray("transactional-id", nil, "a transactional id, or * for all")
		f.StringArray("delegation-token", nil, "a delegation token, or * for all")
		f.StringArray("user-principal", nil, "a user whose tokens are meant")
		f.Bool("cluster", false, "the cluster itself")
		f.String("resource-pattern-type", "literal", "literal or prefixed; to list or remove also any, which is both, and match: all that affect the name")
		f.StringArray("operation", []string{"All"}, "Read, Write, Create, Delete, Alter, Describe, ClusterAction, AlterConfigs, DescribeConfigs, "+
			"IdempotentWrite, CreateTokens, DescribeTokens, TwoPhaseCommit or All")
		f.StringArray("allow-principal", nil, "who may, like User:alice; User:* is everybody")
		f.StringArray("deny-principal", nil, "who may not: this is stronger")
		f.StringArray("allow-host", nil, "from where --allow-principal may; everywhere when it is not there")
		f.StringArray("deny-host", nil, "from where --deny-principal may not; everywhere when it is not there")
		f.StringArray("principal", nil, "with --list: print the rules for this principal alone")
		f.Lookup("principal").NoOptDefVal = absent
		f.Bool("producer", false, "what a producer needs: Write, Describe and Create on the topic")
		f.Bool("consumer", false, "what a consumer needs: Read and Describe on the topic, Read on the group")
		f.Bool("idempotent", false, "with --producer: also IdempotentWrite on the cluster, for brokers before 3.0")
		f.Bool("force", false, "do not ask before rules are removed")
	}, runACLs)
}

func runACLs(l *line) error {
	if err := checkACLs(l); err != nil {
		return err
	}
	do := listACLs
	switch {
	case l.has("add"):
		do = addACLs
	case l.has("remove"):
		do = removeACLs
	}
	if !slices.Contains([]string{"any", "match", "literal", "prefixed"}, strings.ToLower(l.value("resource-pattern-type"))) {
		do = func(*line) error {
			return fmt.Errorf("Cannot parse argument '%s' of option resource-pattern-type", l.value("resource-pattern-type"))
		}
	}
	err := do(l)
	if wrong := new(misuse); err == nil || errors.As(err, &wrong) {
		return err
	}
	l.printf("Error while executing ACL command: %v\n", thrown(err))
	return errSaid
}

func checkACLs(l *line) error {
	switch l.count("bootstrap-server", "bootstrap-controller") {
	case 0:
		return l.usage("One of --bootstrap-server or --bootstrap-controller must be specified")
	case 2:
		return l.usage("Only one of --bootstrap-server or --bootstrap-controller must be specified")
	}
	if l.count("add", "remove", "list") != 1 {
		return l.usage("Command must include exactly one action: --list, --add, --remove. ")
	}
	if err := errors.Join(
		l.forbid("list", "producer", "consumer", "allow-host", "allow-principal", "deny-host", "deny-principal"),
		l.forbid("producer", "operation", "deny-principal", "deny-host"),
		l.forbid("consumer", "operation", "deny-principal", "deny-host")); err != nil {
		return err
	}
	switch {
	case l.has("principal") && !l.has("list"):
		return l.usage("The --principal option is only available if --list is set")
	case l.has("producer") && !l.has("topic"):
		return l.usage("With --producer you must specify a --topic")
	case l.has("idempotent") && !l.has("producer"):
		return l.usage("The --idempotent option is only available if --producer is set")
	case l.has("consumer") && (l.count("topic", "group") < 2 || !l.has("producer") && l.count("cluster", "transactional-id") > 0):
		return l.usage("With --consumer you must specify a --topic and a --group and no --cluster or --transactional-id option should be specified.")
	}
	return nil
}

// resource is what rules are about: of one name, or of all that match.
type resource struct {
	kind    kmsg.ACLResourceType
	name    string
	pattern kmsg.ACLResourcePatternType
}

func (r resource) String() string {
	return fmt.Sprintf("ResourcePattern(resourceType=%v, name=%s, patternType=%v)", r.kind, r.name, r.pattern)
}

// rule is one entry of a resource's list.
type rule struct {
	principal, host string
	operation       kmsg.ACLOperation
	permission      kmsg.ACLPermissionType
}

func (r rule) String() string {
	return fmt.Sprintf("(principal=%s, host=%s, operation=%s, permissionType=%v)", r.principal, r.host, operationName(r.operation), r.permission)
}

// twoPhaseCommit is newer than kmsg.
const twoPhaseCommit kmsg.ACLOperation = 15

func parseOperation(name string) kmsg.ACLOperation {
	if strings.EqualFold(name, "TwoPhaseCommit") {
		return twoPhaseCommit
	}
	operation, _ := kmsg.ParseACLOperation(name) // 0 is none
	return operation
}

func operationName(o kmsg.ACLOperation) string {
	if o == twoPhaseCommit {
		return "TWO_PHASE_COMMIT"
	}
	return o.String()
}

// ruleLines are rules as Kafka prints a set of them.
func ruleLines(rules []rule) string {
	lines := make([]string, len(rules))
	for i, r := range rules {
		lines[i] = "\t" + r.String()
	}
	return strings.Join(lines, "\n")
}

// ruled is a resource with its rules.
type ruled struct {
	resource
	rules []rule
}

const clusterName = "kafka-cluster"

// resources are those that the options name.
func (l *line) resources() []resource {
	pattern, _ := kmsg.ParseACLResourcePatternType(l.value("resource-pattern-type"))
	var list []resource
	for _, option := range []struct {
		name string
		kind kmsg.ACLResourceType
	}{
		{"topic", kmsg.ACLResourceTypeTopic},
		{"group", kmsg.ACLResourceTypeGroup},
		{"transactional-id", kmsg.ACLResourceTypeTransactionalId},
		{"delegation-token", kmsg.ACLResourceTypeDelegationToken},
		{"user-principal", kmsg.ACLResourceTypeUser},
	} {
		for _, name := range l.values(option.name) {
			list = append(list, resource{option.kind, strings.TrimSpace(name), pattern})
		}
	}
	if l.has("idempotent") || l.has("cluster") && pattern == kmsg.ACLResourcePatternTypeLiteral {
		list = append(list, resource{kmsg.ACLResourceTypeCluster, clusterName, kmsg.ACLResourcePatternTypeLiteral})
	}
	return list
}

// rulesFor are the rules that the options say for these operations.
func (l *line) rulesFor(operations ...kmsg.ACLOperation) ([]rule, error) {
	var list []rule
	for _, side := range []struct {
		principals, hosts string
		permission        kmsg.ACLPermissionType
	}{
		{"allow-principal", "allow-host", kmsg.ACLPermissionTypeAllow},
		{"deny-principal", "deny-host", kmsg.ACLPermissionTypeDeny},
	} {
		hosts := l.values(side.hosts)
		if len(hosts) == 0 {
			hosts = []string{"*"}
		}
		for _, principal := range l.values(side.principals) {
			principal = strings.TrimSpace(principal)
			if kind, _, ok := strings.Cut(principal, ":"); !ok || kind == "" {
				return nil, fmt.Errorf("expected a string in format principalType:principalName but got %s", principal)
			}
			for _, operation := range operations {
				for _, host := range hosts {
					list = append(list, rule{principal, strings.TrimSpace(host), operation, side.permission})
				}
			}
		}
	}
	return list, nil
}

// asked are the resources with the rules that the options say: those of --operation, or those of a role.
func (l *line) asked() ([]ruled, error) {
	resources := l.resources()
	if len(resources) == 0 {
		return nil, l.usage("You must provide at least one resource: --topic <topic> or --cluster or --group <group> or --delegation-token <Delegation Token ID>")
	}
	var list []ruled
	for _, r := range resources {
		operations := l.roleOperations(r.kind)
		if l.count("producer", "consumer") == 0 {
			for _, name := range l.values("operation") {
				operations = append(operations, parseOperation(strings.TrimSpace(name)))
			}
		}
		if len(operations) == 0 {
			continue // not the role's concern
		}
		rules, err := l.rulesFor(operations...)
		if err != nil {
			return nil, err
		}
		allowed := operationsOf(r.kind)
		if slices.ContainsFunc(rules, func(r rule) bool { return !slices.Contains(allowed, r.operation) }) {
			names := make([]string, len(allowed))
			for i, o := range allowed {
				names[i] = operationName(o)
			}
			return nil, l.usage("ResourceType %v only supports operations [%s]", r.kind, strings.Join(names, ", "))
		}
		list = append(list, ruled{r, rules})
	}
	return list, nil
}

// roleOperations are what --producer and --consumer do with a resource.
func (l *line) roleOperations(kind kmsg.ACLResourceType) []kmsg.ACLOperation {
	var list []kmsg.ACLOperation
	if l.has("producer") {
		list = append(list, map[kmsg.ACLResourceType][]kmsg.ACLOperation{
			kmsg.ACLResourceTypeTopic:           {kmsg.ACLOperationWrite, kmsg.ACLOperationDescribe, kmsg.ACLOperationCreate},
			kmsg.ACLResourceTypeTransactionalId: {kmsg.ACLOperationWrite, kmsg.ACLOperationDescribe},
		}[kind]...)
		if l.has("idempotent") && kind == kmsg.ACLResourceTypeCluster {
			list = append(list, kmsg.ACLOperationIdempotentWrite)
		}
	}
	if l.has("consumer") {
		list = append(list, map[kmsg.ACLResourceType][]kmsg.ACLOperation{
			kmsg.ACLResourceTypeTopic: {kmsg.ACLOperationRead, kmsg.ACLOperationDescribe},
			kmsg.ACLResourceTypeGroup: {kmsg.ACLOperationRead},
		}[kind]...)
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// operationsOf are the operations that Kafka knows on a kind of resource.
func operationsOf(kind kmsg.ACLResourceType) []kmsg.ACLOperation {
	const (
		read, write, create, remove    = kmsg.ACLOperationRead, kmsg.ACLOperationWrite, kmsg.ACLOperationCreate, kmsg.ACLOperationDelete
		alter, describe                = kmsg.ACLOperationAlter, kmsg.ACLOperationDescribe
		describeConfigs, alterConfigs  = kmsg.ACLOperationDescribeConfigs, kmsg.ACLOperationAlterConfigs
		clusterAction, idempotentWrite = kmsg.ACLOperationClusterAction, kmsg.ACLOperationIdempotentWrite
		createTokens, describeTokens   = kmsg.ACLOperationCreateTokens, kmsg.ACLOperationDescribeTokens
	)
	return append(map[kmsg.ACLResourceType][]kmsg.ACLOperation{
		kmsg.ACLResourceTypeTopic:           {read, write, create, remove, alter, describe, describeConfigs, alterConfigs},
		kmsg.ACLResourceTypeGroup:           {read, remove, describe, describeConfigs, alterConfigs},
		kmsg.ACLResourceTypeCluster:         {create, alter, describe, clusterAction, describeConfigs, alterConfigs, idempotentWrite},
		kmsg.ACLResourceTypeTransactionalId: {write, describe, twoPhaseCommit},
		kmsg.ACLResourceTypeDelegationToken: {describe},
		kmsg.ACLResourceTypeUser:            {createTokens, describeTokens},
	}[kind], kmsg.ACLOperationAll)
}

func addACLs(l *line) error {
	pattern, _ := kmsg.ParseACLResourcePatternType(l.value("resource-pattern-type"))
	if pattern != kmsg.ACLResourcePatternTypeLiteral && pattern != kmsg.ACLResourcePatternTypePrefixed {
		return l.usage("A '--resource-pattern-type' value of '%v' is not valid when adding acls.", pattern)
	}
	list, err := l.asked()
	if err != nil {
		return err
	}
	if slices.ContainsFunc(list, func(r ruled) bool { return len(r.rules) == 0 }) {
		return l.usage("You must specify one of: --allow-principal, --deny-principal when trying to add ACLs.")
	}
	a, err := l.adminOf(l.value("command-config"))
	if err != nil {
		return err
	}
	defer a.close()
	for _, r := range list {
		there, err := a.acls(r.resource)
		if err != nil {
			return err
		}
		r.rules = slices.DeleteFunc(r.rules, func(new rule) bool {
			exists := slices.ContainsFunc(there, func(t ruled) bool { return slices.Contains(t.rules, new) })
			if exists {
				l.printf("Acl (pattern=%v, entry=%v) already exists.\n", r.resource, new)
			}
			return exists
		})
		if len(r.rules) == 0 {
			continue
		}
		l.printf("Adding ACLs for resource `%v`: \n %s\n\n", r.resource, ruleLines(r.rules))
		if err := a.createACLs(r); err != nil {
			return err
		}
	}
	return nil
}

func (a *admin) createACLs(r ruled) error {
	req := kmsg.NewPtrCreateACLsRequest()
	for _, rule := range r.rules {
		c := kmsg.NewCreateACLsRequestCreation()
		c.ResourceType, c.ResourceName, c.ResourcePatternType = r.kind, r.name, r.pattern
		c.Principal, c.Host, c.Operation, c.PermissionType = rule.principal, rule.host, rule.operation, rule.permission
		req.Creations = append(req.Creations, c)
	}
	resp, err := ask[*kmsg.CreateACLsResponse](a, req)
	if err != nil {
		return err
	}
	return firstRefusal(resp.Results, func(r kmsg.CreateACLsResponseResult) (int16, *string) { return r.ErrorCode, r.ErrorMessage })
}

// acls are the rules of the resources that match, by resource.
func (a *admin) acls(filter resource) ([]ruled, error) {
	req := kmsg.NewPtrDescribeACLsRequest()
	req.ResourceType, req.ResourcePatternType = filter.kind, filter.pattern
	if filter.name != "" {
		req.ResourceName = &filter.name
	}
	req.Operation, req.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
	resp, err := ask[*kmsg.DescribeACLsResponse](a, req)
	if err != nil {
		return nil, err
	}
	if err := refusal(resp.ErrorCode, resp.ErrorMessage); err != nil {
		return nil, err
	}
	list := make([]ruled, 0, len(resp.Resources))
	for _, r := range resp.Resources {
		one := ruled{resource: resource{r.ResourceType, r.ResourceName, r.ResourcePatternType}}
		for _, acl := range r.ACLs {
			one.rules = append(one.rules, rule{acl.Principal, acl.Host, acl.Operation, acl.PermissionType})
		}
		list = append(list, one)
	}
	slices.SortFunc(list, func(a, b ruled) int { return cmp.Compare(a.String(), b.String()) })
	return list, nil
}

func listACLs(l *line) error {
	a, err := l.adminOf(l.value("command-config"))
	if err != nil {
		return err
	}
	defer a.close()
	filters := l.resources()
	if len(filters) == 0 {
		filters = []resource{{kind: kmsg.ACLResourceTypeAny, pattern: kmsg.ACLResourcePatternTypeAny}}
	}
	var found []ruled
	for _, filter := range filters {
		some, err := a.acls(filter)
		if err != nil {
			return err
		}
		found = append(found, some...)
	}
	slices.SortFunc(found, func(a, b ruled) int { return cmp.Compare(a.String(), b.String()) })
	found = slices.CompactFunc(found, func(a, b ruled) bool { return a.resource == b.resource }) // two filters may find one
	principals := slices.DeleteFunc(l.values("principal"), func(p string) bool { return p == absent })
	if len(principals) == 0 {
		printACLs(l, found, "")
	}
	for _, principal := range principals {
		l.printf("ACLs for principal `%s`\n", principal)
		printACLs(l, found, principal)
	}
	return nil
}

// printACLs prints the rules of one principal; "" is all.
func printACLs(l *line, list []ruled, principal string) {
	for _, r := range list {
		rules := slices.DeleteFunc(slices.Clone(r.rules), func(r rule) bool { return principal != "" && r.principal != principal })
		if len(rules) > 0 {
			l.printf("Current ACLs for resource `%v`:\n%s\n\n", r.resource, ruleLines(rules))
		}
	}
}

func removeACLs(l *line) error {
	list, err := l.asked()
	if err != nil {
		return err
	}
	a, err := l.adminOf(l.value("command-config"))
	if err != nil {
		return err
	}
	defer a.close()
	answers := bufio.NewReader(l.in)
	for _, r := range list {
		question := fmt.Sprintf("Are you sure you want to delete all ACLs for resource filter `%v`? (y/n)", r.resource)
		if len(r.rules) > 0 {
			question = fmt.Sprintf("Are you sure you want to remove ACLs: \n %s\n from resource filter `%v`? (y/n)", ruleLines(r.rules), r.resource)
		}
		if !l.has("force") {
			l.printf("%s\n", question)
			if err := l.out.Flush(); err != nil {
				return err
			}
			answer, err := answers.ReadString('\n')
			if err != nil && answer == "" {
				return errors.New("nobody answers: --force removes without a question")
			}
			if !strings.EqualFold(strings.TrimSpace(answer), "y") {
				continue
			}
		}
		if err := a.deleteACLs(r); err != nil {
			return err
		}
	}
	return nil
}

// deleteACLs removes these rules from the resources that match; all where there are none.
func (a *admin) deleteACLs(r ruled) error {
	req := kmsg.NewPtrDeleteACLsRequest()
	add := func(change func(*kmsg.DeleteACLsRequestFilter)) {
		f := kmsg.NewDeleteACLsRequestFilter()
		f.ResourceType, f.ResourceName, f.ResourcePatternType = r.kind, &r.name, r.pattern
		f.Operation, f.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
		change(&f)
		req.Filters = append(req.Filters, f)
	}
	for _, rule := range r.rules {
		add(func(f *kmsg.DeleteACLsRequestFilter) {
			f.Principal, f.Host, f.Operation, f.PermissionType = &rule.principal, &rule.host, rule.operation, rule.permission
		})
	}
	if len(r.rules) == 0 {
		add(func(*kmsg.DeleteACLsRequestFilter) {})
	}
	resp, err := ask[*kmsg.DeleteACLsResponse](a, req)
	if err != nil {
		return err
	}
	return firstRefusal(resp.Results, func(r kmsg.DeleteACLsResponseResult) (int16, *string) { return r.ErrorCode, r.ErrorMessage })
}
