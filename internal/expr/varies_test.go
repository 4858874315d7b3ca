package expr

import "testing"

func TestAnExpressionVariesIfItMayUseChanceOrTheClock(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]bool{
		`kind == "buy now"`:                     false,
		`now > 1 and rand.isToday and a.d`:      false,
		"`d() ${now} rand(1)` == kind":          false,
		`d("2024-02-29").year() == year`:        false,
		`d(created, "UTC").year() > 2020`:       false,
		`d(number(millis)).isValid()`:           false,
		`year("2024-02-29") == year`:            false,
		`year(d(created, "UTC")) > 2020`:        false,
		`year(seconds + 60) > year(ms / 1000)`:  false,
		`duration(timeout) > 60`:                false,
		`rand(9) > 4`:                           true,
		`date("now") > 1`:                       true,
		`t = "now"; date(t) > 1`:                true,
		`startOf("now", "day") > 1`:             true,
		`year(created) > 2020`:                  false,
		`time(meta.at ?? "now") > 1`:            true,
		`d().year() > 1`:                        true,
		`d("Europe/Berlin").hour() > 1`:         true,
		`d(created).year() > 1`:                 true,
		`d(created, "UTC").isToday()`:           true,
		`d(created, "UTC").isYesterday()`:       true,
		`d(created, "UTC").isTomorrow()`:        true,
		`some(items, #.n > rand(9))`:            true,
		`x = rand(9); x > 4`:                    true,
		"`${rand(9)}` == kind":                  true,
		`{[string(rand(9))]: 1} == a ? b : c`:   true,
		`a[rand(1)] == 1 or b in [1..rand(10)]`: true,
	} {
		filter, err := CompileFilter(text)
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}

		if filter.Varies() != want || ExpressionMayVary(text) != want {
			t.Errorf("%s: varies as a filter: %t, as an expression: %t, want %t", text, filter.Varies(), ExpressionMayVary(text), want)
		}
	}
}

func TestATemplateVariesWithTheClockChanceOrTheNode(t *testing.T) {
	t.Setenv("REGION", "eu")
	for text, want := range map[string]bool{
		"now ${payload:rand} $${gen:uuid} $${env:REGION}": false,
		"${gen:counter}":     false,
		"${gen:uuid}":        true,
		"${gen:now}":         true,
		"${gen:random(1,9)}": true,
		"${ env:REGION }":    true,
	} {
		template, err := CompileBody(text)
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}

		if template.Varies() != want {
			t.Errorf("%s: varies: %t, want %t", text, template.Varies(), want)
		}
	}
}
