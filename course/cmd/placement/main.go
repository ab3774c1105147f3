// Command placement measures how much data three placement methods move when a fifth broker joins,
// and how even the result is.
//
// 测量第五台 Broker 加入时，三种分配方案各要迁移多少数据，结果是否均匀。
package main

import (
	"fmt"
	"log"

	"minikafka/course/placement"
)

const partitions = 1000

func main() {
	four := []int32{1, 2, 3, 4}
	five := []int32{1, 2, 3, 4, 5}
	fmt.Printf("%-16s %6s  %s\n", "method", "moved", "partitions per broker")
	report("modulo",
		assign(func(key string) int32 { return placement.Modulo(key, four) }),
		assign(func(key string) int32 { return placement.Modulo(key, five) }))
	for _, virtualNodes := range []int{1, 10, 200} {
		report(fmt.Sprint("ring x", virtualNodes),
			assign(placement.NewRing(four, virtualNodes).Owner), assign(placement.NewRing(five, virtualNodes).Owner))
	}
	before, err := placement.Place(four, partitions, 1)
	if err != nil {
		log.Fatal(err)
	}
	after, err := placement.Reassign(before, five)
	if err != nil {
		log.Fatal(err)
	}
	report("explicit table", before, after)
}

func assign(owner func(key string) int32) (a placement.Assignment) {
	for p := range partitions {
		a = append(a, []int32{owner(fmt.Sprint("orders-", p))})
	}
	return a
}

func report(method string, before, after placement.Assignment) {
	load := make([]int, 5)
	for _, replicas := range after {
		load[replicas[0]-1]++
	}
	fmt.Printf("%-16s %5.1f%%  %v\n", method, 100*float64(placement.Moved(before, after))/partitions, load)
}
