package avro

import (
	"encoding/binary"
	"math"

	"minikafka/internal/lib/schemaformat/internal/base"
)

// measurer skips over a record before the library decodes it, to bound its depth and decoded size.
// Nulls and empty records take no bytes, so the length of the payload bounds neither.
// Each value is charged at least one byte, so the budget also bounds the time.
type measurer struct {
	data   []byte
	budget base.DecodeBudget
	tagged bool
}

// Estimates of the memory that the library allocates, in bytes.
const (
	valueMemory = 32
	entryMemory = 64
	mapMemory   = 336
)

func (m *measurer) skipValue(n *node, path *base.Path, depth int) error {
	if depth >= base.MaxDepth {
		return base.TooDeep(base.MaxDepth)
	}
	if err := m.budget.Charge(1, valueMemory); err != nil {
		return err
	}
	switch n.kind {
	case "null":
		return m.budget.Charge(3, 0)
	case "boolean":
		return m.skipBytes(1, path)
	case "float":
		return m.skipBytes(4, path)
	case "double":
		return m.skipBytes(8, path)
	case "fixed":
		return m.skipBytes(int64(n.size), path)
	case "bytes", "string":
		return m.skipString(path)
	case "record":
		return m.skipFields(n, path, depth)
	case "array", "map":
		return m.skipBlocks(n, path, depth)
	case "union":
		return m.skipUnion(n, path, depth)
	}
	value, err := m.readLong(path)
	fitsInt := value >= math.MinInt32 && value <= math.MaxInt32
	if n.kind == "int" && !fitsInt {
		return path.Errorf("%d is outside the range of an int", value)
	}
	isSymbolIndex := value >= 0 && value < int64(len(n.symbols))
	if err == nil && n.kind == "enum" && !isSymbolIndex {
		return path.Errorf("%s has no symbol with the index %d", n, value)
	}
	return err
}

func (m *measurer) readLong(path *base.Path) (int64, error) {
	value, length := binary.Varint(m.data)
	if length <= 0 {
		return 0, path.Errorf("the record is truncated or has a malformed number")
	}
	m.data = m.data[length:]
	return value, nil
}

func (m *measurer) skipBytes(length int64, path *base.Path) error {
	if length < 0 || length > int64(len(m.data)) {
		return path.Errorf("the value has the length %d, but %d bytes remain", length, len(m.data))
	}
	m.data = m.data[length:]
	return m.budget.Charge(0, int(length))
}

func (m *measurer) skipString(path *base.Path) error {
	length, err := m.readLong(path)
	if err != nil {
		return err
	}
	return m.skipBytes(length, path)
}

func (m *measurer) skipUnion(n *node, path *base.Path, depth int) error {
	index, err := m.readLong(path)
	if err != nil {
		return err
	}
	if index < 0 || index >= int64(len(n.branches)) {
		return path.Errorf("the union %s has no branch with the index %d", n, index)
	}
	memory := 0
	if m.tagged && n.branches[index].kind != "null" {
		memory = mapMemory
	}
	// The union itself has no output; its branch is charged.
	if err := m.budget.Charge(-1, memory-valueMemory); err != nil {
		return err
	}
	return m.skipValue(n.branches[index], path, depth+1)
}

func (m *measurer) skipFields(n *node, path *base.Path, depth int) error {
	if err := m.budget.Charge(0, max(mapMemory, entryMemory*len(n.fields))); err != nil {
		return err
	}
	for _, f := range n.fields {
		if err := m.budget.Charge(len(f.name)+4, 0); err != nil {
			return err
		}
		if err := m.skipValue(f.typ, path.Field(f.name), depth+1); err != nil {
			return err
		}
	}
	return nil
}

// skipBlocks skips an array or a map: blocks that start with their item count, and then a zero.
func (m *measurer) skipBlocks(n *node, path *base.Path, depth int) error {
	if n.kind == "map" {
		if err := m.budget.Charge(0, mapMemory); err != nil {
			return err
		}
	}
	for itemPath := path.Items(); ; {
		count, err := m.readLong(path)
		if count < 0 { // the block's size in bytes follows
			count = -max(count, -math.MaxInt64)
			_, err = m.readLong(path)
		}
		if err != nil || count == 0 {
			return err
		}
		for range count {
			if err := m.skipItem(n, itemPath, depth); err != nil {
				return err
			}
		}
	}
}

func (m *measurer) skipItem(n *node, path *base.Path, depth int) error {
	if n.kind == "map" {
		if err := m.budget.Charge(0, entryMemory); err != nil {
			return err
		}
		if err := m.skipString(path); err != nil {
			return err
		}
	}
	return m.skipValue(n.element, path, depth+1)
}
