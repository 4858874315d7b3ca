package stepgen

// oddValues have other types than any field. The last ones are not JSON.
var oddValues = []string{
	`null`, `null`, `null`, `null`, `""`, `""`, `true`, `false`, `{}`, `[]`, `[1,2]`, `[ "a" , null ]`, `{"inner":1}`, `{"id":7,"name":"}\"{"}`, `{ "a" : { "b" : [ {} ] } }`,
	`{"a":1,"a":2}`, `{"$date":"2024-02-29T10:11:12Z"}`, `"{\"a\": [1]}"`, `"true"`, `"null"`, `[[[[[[[[1]]]]]]]]`,
	`tru`, `NaN`, `'a'`, `[1,]`, `{"a"}`,
}

// oddNumbers lie at the limits of integers, floats and decimals. The last ones are not JSON.
var oddNumbers = []string{
	"0", "-0", "0.0", "-0.0", "0.00", "0e0", "1", "-1", "1.0", "1.50", "100", "100.00", "2.5", "-2.5", "0.1", "0.005", "0.000001", "0.0000001", "1e2", "1E+2", "1.5e-3", "1e21",
	"1e-28", "1e-29", "1e28", "1e29", "1e308", "1e400", "1e-400", "2147483648", "3037000499", "3037000500", "4294967296", "999999999", "99999999.99",
	"999999999999999", "9007199254740993", "99999999999999999", "999999999999999999", "1000000000000000000", "9223372036854775807", "9223372036854775808",
	"-9223372036854775808", "18446744073709551616", "79228162514264337593543950335", "79228162514264337593543950336", "0.30000000000000004",
	"0.12345678901234567", "0.123456789012345678", "0.00000000000001", "0.000000000000001", "1.0000000000000000000000000000", "123456789012345678901234567890.5",
	"007", "+5", ".5", "5.", "1e", "-", "0x10", "1_000", " 5", "1,5",
}

// oddTexts are the contents of JSON strings. The last ones are not valid.
var oddTexts = []string{
	"", " ", "  padded\\t", "Zoë", `Zo\u00eb`, `Zo\u00EB`, "straße", "İstanbul ǆ ŉ", "ΟΔΟΣ", "日本語", "😀", `\ud83d\ude00`, `\u0044E`, `\u0041da`, `say \"hi\"`, `back\\slash\\`,
	`a\/b`, `line\nbreak`, `\b\f\r`, `\u0000\u001f`, "\x7f", "<a href='x'>&", `\u003c`, "\u2028", "\u00a0a\u00a0", "\ufffd", "},{:[", "${payload:id}", "12", "1.50", "-3", "1e3", "true",
	"6f1c2a34-5b6d-4e7f-8a9b-0c1d2e3f4a5b", "A text that is longer than one block of a hash function, and also longer than the small buffers that a step may keep on its stack for texts.",
	`\ud83d`, `\ude00x`, "\xff", "caf\xc3", "raw\ttab", `\x41`, `\u12`,
}

// oddNames are names that steps create, or that look like paths.
var oddNames = []string{
	"", "total", "label", "x", "extra", "absent", "made", "renamed", "user.name", "user_name", "name.inner", "/id", "/email", "$.name", "$.price", "*", "0", "meta",
	"naïve", `na\u00efve`, `say \"hi\"`, `a\u003cb&c`, `tab\t`, "\xff",
}

// oddTimes have all documented spellings. The last ones are not times.
var oddTimes = []string{
	"2026-04-03T10:05:00.5Z", "2026-04-03T12:05+0200", "2026-04-03T10:05Z", "20260403T100500Z", "2026-04-03 10:05:00+00", "2026-04-03 10:05:00 UTC", "2026-04-03 10:05:00",
	"2026-04-03T10:05:00", "2026/4/3 10:05", "2026.04.03 10:05 AM", "2026-04-03", "20260403", "2026-4-3T1:2:3Z", " 2026-04-03T10:05:00Z ", `2026-04-03T10:05:00\u005a`,
	"2026-03-29T02:30:00", "2026-10-25 02:30:00", "2026-03-08T02:30:00", "1677-01-01T00:00:00Z", "2263-01-01T00:00:00Z", "29.03.2026 02:30", "25.10.2026 02:30", "3.4.2026 1:05", "1775210700",
	"", "31.04.2026 10:05", "0000-00-00 00:00:00", "2026-04-03T", "2026-04-03T10:05:0xZ", "2026-04-03T10:05:00ZZ", "+2026-04-03T10:05:00Z", "12026-04-03T10:05:00Z", "infinity", "yesterday",
}
