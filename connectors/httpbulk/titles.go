package httpbulk

// SystemTitle names the service for people.
func (*Elasticsearch) SystemTitle() string { return "Elasticsearch" }

// SystemTitle names the service for people.
func (*Meilisearch) SystemTitle() string { return "Meilisearch" }

// SystemTitle names the service for people.
func (*Qdrant) SystemTitle() string { return "Qdrant" }

// SystemTitle names the service for people.
func (*Typesense) SystemTitle() string { return "Typesense" }
