package schema

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"minikafka/admin"
)

// A registry issues IDs above the highest one that it has seen. If the source of an import has permanently deleted
// its newest schemas, records and caches still hold their IDs. The REST API cannot raise that counter, so the import
// registers a placeholder with the source's highest ID and deletes it again.

// placeholderSubject holds the placeholder of a context while it exists.
const placeholderSubject = "minikafka-import-placeholder"

// highestIDs returns the highest ID of each context that has a version.
func (inv *inventory) highestIDs() map[string]int {
	highest := map[string]int{}
	for _, v := range inv.versions {
		id := v.contextID()
		highest[id.prefix] = max(highest[id.prefix], id.id)
	}
	return highest
}

// readIssuedIDs returns the value of inventory.issuedIDs for inv, which was read from c.
func (c *Client) readIssuedIDs(ctx context.Context, inv *inventory) (map[string]int, error) {
	issued := map[string]int{}
	for prefix, id := range inv.highestIDs() {
		r := request{path: []string{"schemas", "ids", strconv.Itoa(id)}, query: flags("fetchMaxId")}
		if prefix != "" {
			r.query.Set("subject", prefix)
		}
		var result struct {
			MaxID int `json:"maxId"`
		}
		err := retry(ctx, func(ctx context.Context) error {
			if err := c.send(ctx, r, &result); err != nil || result.MaxID <= id {
				return err
			}
			// A schema that was registered after inv was read is left to the next import.
			_, err := c.ByID(ctx, result.MaxID, prefix)
			if err == nil {
				result.MaxID = id
			}
			return err
		})
		if errors.Is(err, admin.ErrUnavailable) {
			return nil, wrapf(err, "failed to read the highest ID")
		}
		issued[prefix] = result.MaxID
	}
	return issued, nil
}

func (p *Import) planReservations() {
	inSource, inDestination := p.source.highestIDs(), p.destination.highestIDs()
	for _, prefix := range slices.Sorted(maps.Keys(p.source.issuedIDs)) {
		id, subject := p.source.issuedIDs[prefix], prefix+placeholderSubject
		p.MayReuseIDs = p.MayReuseIDs || id == 0
		if leftover := p.destination.versions[SubjectVersion{subject, 1}]; leftover != nil {
			p.reserve = append(p.reserve, leftover)
		}
		if id > max(inSource[prefix], inDestination[prefix]) {
			text := fmt.Sprintf(`{"type":"fixed","name":"DeletedSchema%d","size":1}`, id)
			placeholder := &Version{Subject: subject, Version: 1, ID: id, Definition: Definition{Text: text}}
			p.reserve = append(p.reserve, placeholder)
		}
	}
}

// reserveIDs registers each placeholder that the destination lacks, and permanently deletes all of them.
func (p *Import) reserveIDs(ctx context.Context) error {
	for _, v := range p.reserve {
		var err error
		if p.destination.versions[v.Name()] != v {
			err = retry(ctx, func(ctx context.Context) error { return p.to.importVersion(ctx, v) })
		}
		for _, permanent := range []bool{false, true} {
			if err == nil {
				err = retry(ctx, func(ctx context.Context) error {
					return ignoreNotFound(p.to.Delete(ctx, v.Subject, AllVersions, permanent))
				})
			}
		}
		if err != nil {
			return wrapf(err, "failed to reserve ID %d, which the source has permanently deleted", v.ID)
		}
	}
	return nil
}
