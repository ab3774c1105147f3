package ecosystem

// deliveryCounter detects lost and duplicated records in the output of a third-party system under
// test. The input records are numbered 0, 1, 2, ...
type deliveryCounter struct {
	counts     map[int]int
	duplicates int // number of redelivered records
}

func (c *deliveryCounter) add(number int) {
	if c.counts == nil {
		c.counts = map[int]int{}
	}
	c.counts[number]++
	if c.counts[number] > 1 {
		c.duplicates++
	}
}

// missing returns the sequence numbers in [0, total) that were not delivered.
func (c *deliveryCounter) missing(total int) []int {
	var list []int
	for n := range total {
		if c.counts[n] == 0 {
			list = append(list, n)
		}
	}
	return list
}

// unexpected returns the delivered sequence numbers outside [0, total).
func (c *deliveryCounter) unexpected(total int) []int {
	var list []int
	for n := range c.counts {
		if n < 0 || n >= total {
			list = append(list, n)
		}
	}
	return list
}
