package main

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"strings"
)

// sale is the test data of the jobs with five steps. It has about 205 bytes as JSON, and its numbers are JSON numbers.
type sale struct {
	order
	lastName, email, price, sku, phone string
	cents, qty                         int
}

var lastNames = []string{"Lovelace", "Meier", "Tanaka", "Silva", "Kowalski", "Okafor", "Dubois", "Patel", "Garcia", "Smith", "Ivanova"}

// saleOf adds the further fields to an order. They follow from its id.
func saleOf(o order) sale {
	cents := 100 + o.id*7919%49_900

	return sale{
		order: o, lastName: lastNames[o.id%len(lastNames)], email: fmt.Sprintf("%s%d@example.com", strings.ToLower(o.name), o.id),
		price: fmt.Sprintf("%d.%02d", cents/100, cents%100), cents: cents, qty: 1 + o.id*31%9,
		sku: fmt.Sprintf("SKU-%05d", o.id*104_729%50_000), phone: fmt.Sprintf("+49301%06d", o.id*613%1_000_000),
	}
}

// isKept reports whether the filter of fiveSteps keeps the sale.
func (s sale) isKept() bool { return s.cents >= 500 && s.country != "CA" }

func (s sale) flatJSON() string {
	return fmt.Sprintf(`{"id":%d,"first_name":%q,"last_name":%q,"email":%q,"phone":%q,"country":%q,"sku":%q,"price":%s,"qty":%d,"created_at":%q}`,
		s.id, s.name, s.lastName, s.email, s.phone, s.country, s.sku, s.price, s.qty, s.created)
}

// mixedJSON has the fields of flatJSON, and an object and a list that no step names.
func (s sale) mixedJSON() string {
	return fmt.Sprintf(`%s,"loyalty":{"tier":%q,"score":%s},"tags":["%s"]}`, strings.TrimSuffix(s.flatJSON(), "}"), s.tier, s.score, strings.Join(s.tags, `","`))
}

// nestedJSON has the fields of flatJSON in three objects.
func (s sale) nestedJSON() string {
	return fmt.Sprintf(`{"id":%d,"customer":{"first_name":%q,"last_name":%q,"email":%q,"phone":%q,"country":%q},"item":{"sku":%q,"price":%s,"qty":%d},"audit":{"created_at":%q}}`,
		s.id, s.name, s.lastName, s.email, s.phone, s.country, s.sku, s.price, s.qty, s.created)
}

const salesHeader = "id,first_name,last_name,email,phone,country,sku,price,qty,created_at\n"

func (s sale) csvRow() string {
	return fmt.Sprintf("%d,%s,%s,%s,%s,%s,%s,%s,%d,%s", s.id, s.name, s.lastName, s.email, s.phone, s.country, s.sku, s.price, s.qty, s.created)
}

// writeSales writes a header, and a line for each sale.
func writeSales(path, header string, rows int, encode func(sale) string) error {
	file, err := os.Create(path)
	if err != nil {
		return err
	}

	out := bufio.NewWriterSize(file, 1<<20)
	out.WriteString(header)
	generateOrders(rows, func(o order) { out.WriteString(encode(saleOf(o)) + "\n") })

	return errors.Join(out.Flush(), file.Close())
}

// keptSales returns how many of the first sales pass the filter.
func keptSales(rows int) (kept int) {
	generateOrders(rows, func(o order) {
		if saleOf(o).isKept() {
			kept++
		}
	})

	return kept
}
