package objectstore

import (
	"fmt"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/logging"
)

// restoredTopic is a key of source.restored.
type restoredTopic struct{ series, topic string }

// chooseLog finds the log of the reader's partition. Of a topic that was created again, that is the newest version.
func (r *reader) chooseLog(listed *backupListing) error {
	r.restore.log = r.claim.Partition.Attributes[attrLog]
	log, isKafka := parseKafkaLog(r.restore.log)
	if !isKafka || listed.newest[log.topic] == 0 {
		return nil
	}

	// A restore that ends keeps its choice. It may fill the very topic whose backup becomes the next version.
	log.version = listed.newest[log.topic]
	if r.claim.Spec.ExitOnEmpty {
		chosen, _ := r.source.restored.LoadOrStore(restoredTopic{r.claim.Series, log.topic}, log.version)
		log.version = chosen.(int)
	}

	if read, ok := parseKafkaLog(r.source.logOf(r.progress.cursor)); ok && read.version != log.version {
		return connectors.Permanent(fmt.Errorf("topic %s was created again after this restore began, so its parts don't continue %s", log.topic, r.source.selection.urlOf(r.progress.cursor)),
			"restore into an empty topic with a new route; for the earlier records, give it the url "+r.source.patternOf(read.topicVersion))
	}

	r.restore.log = log.String()
	r.warnOfVersions(listed, log.topicVersion)
	return nil
}

// warnOfVersions names the versions of a topic that the restore leaves out, once.
func (r *reader) warnOfVersions(listed *backupListing, chosen topicVersion) {
	for other := (topicVersion{chosen.topic, 1}); other.version <= listed.current(chosen.topic); other.version++ {
		if other == chosen || other.version < chosen.version && len(listed.logsOf[other]) == 0 {
			continue
		}

		if _, wasLogged := r.source.warnedOf.LoadOrStore(other, true); !wasLogged {
			age := "earlier"
			if other.version > chosen.version {
				age = "later"
			}

			r.claim.Log.Warn(fmt.Sprintf("topic %s was deleted and created again, and the restore leaves out the %s topic (to get its records, restore the url %s)",
				chosen.topic, age, r.source.patternOf(other)), logging.Surprise)
		}
	}
}

// patternOf returns the URL of the parts of one version, without parameters.
func (s *source) patternOf(topic topicVersion) string {
	return s.selection.urlOf(s.selection.folder + "**/part-" + topic.String() + "-00000*")
}
