package recordinput

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"minikafka/internal/lib/schemaformat"
	"minikafka/internal/lib/timelayout"
)

// The orders of a date such as 01/02/2030.
const dayFirst, monthFirst = 'd', 'm'

// regionalDate matches a date that ends with its year. It captures the three numbers, and any time after them.
var regionalDate = sync.OnceValue(func() *regexp.Regexp { //nolint:gochecknoglobals // It is constant.
	return regexp.MustCompile(`^(\d\d?)[/-](\d\d?)[/-](\d{4})(\D.*)?$`)
})

// orderOf returns the only order in which a cell can be a date, or 0.
func orderOf(cell string) byte {
	if match := regionalDate().FindStringSubmatch(cell); match != nil {
		for i, order := range []byte{dayFirst, monthFirst} {
			if number, _ := strconv.Atoi(match[1+i]); number > 12 {
				return order
			}
		}
	}
	return 0
}

func (m *member) allowsTime() bool {
	return slices.ContainsFunc(m.choices, func(c schemaformat.ShapeChoice) bool {
		return c.Shape.Time.Kind != timelayout.None
	})
}

// putYearFirst rewrites a date such as 01/02/2030 if the table shows its order. It returns any other cell as it is.
func (c *csvReader) putYearFirst(cell string) string {
	match := regionalDate().FindStringSubmatch(strings.TrimSpace(cell))
	if match == nil {
		return cell
	}
	month, day := match[1], match[2]
	if c.dateOrder == 0 && month != day {
		if c.dateOrder = c.findEvidence(match[0], orderOf, (*member).allowsTime); c.dateOrder == 0 {
			return cell
		}
	}
	if c.dateOrder == dayFirst {
		month, day = day, month
	}
	return match[3] + "-" + month + "-" + day + match[4]
}
