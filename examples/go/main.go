// This program checks out one order, with a payment provider that accepts every charge.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"strings"

	"shop/checkout"
)

type provider struct{}

func (provider) Charge(context.Context, string) (checkout.Payment, error) {
	return checkout.Paid, nil
}

func (provider) Refund(context.Context, string) error {
	return nil
}

func main() {
	nodes := flag.String("url", "http://127.0.0.1:7101", "the nodes, separated by commas")
	key := flag.String("key", "order-1", "the order's key")
	item := flag.String("item", "gig", "the item, of which the order takes two units")
	flag.Parse()

	shop := checkout.Shop{
		Nodes:    strings.Split(*nodes, ","),
		Token:    os.Getenv("HOLDFAST_TOKEN"),
		Provider: provider{},
	}
	lines := []checkout.Line{{Item: *item, Quantity: 2}}
	order := checkout.Order{Key: *key, Buyer: "u-52", Lines: lines}
	result, err := shop.Checkout(context.Background(), order)
	if err != nil {
		log.Fatalf("%s has no verdict yet, so check it out again: %v", *key, err)
	}
	fmt.Println(result.Verdict, result.OrderID+result.Reason)
}
