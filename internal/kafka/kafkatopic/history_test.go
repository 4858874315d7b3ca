package kafkatopic

import "testing"

func TestKeepingMostLosesNothingThatEitherKeeps(t *testing.T) {
	for _, test := range [][3]string{
		{"retention.bytes=5&retention.ms=-1", "retention.ms=9", "retention.ms=-1"},
		{"cleanup.policy=compact", "retention.ms=9", "retention.ms=-1"},
		{"cleanup.policy=compact,delete", "retention.ms=9", ""},
		{"cleanup.policy=compact,delete", "cleanup.policy=compact&delete.retention.ms=1", "cleanup.policy=compact"},
		{"compression.type=zstd", "max.message.bytes=9000000", "compression.type=zstd&max.message.bytes=9000000"},
		{"compression.type=uncompressed", "", ""},
	} {
		a, b := Decode([]byte(test[0])), Decode([]byte(test[1]))
		for _, most := range []Settings{a.KeepingMost(b), b.KeepingMost(a)} {
			if most.Encode() != test[2] || len(a.LossesIn(most))+len(b.LossesIn(most)) > 0 {
				t.Errorf("%q: got %q", test, most.Encode())
			}
		}
	}
}
