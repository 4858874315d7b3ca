package wording

import "fmt"

// Percent formats a share, such as 0.25 as 25%. Only a share of zero is 0%.
func Percent(share float64) string {
	if share > 0 && share < 0.01 {
		return "<1%"
	}

	return fmt.Sprintf("%.0f%%", 100*share)
}
