CREATE TABLE outbox (
  id             uuid PRIMARY KEY DEFAULT gen_random_uuid(),
  seq            bigint GENERATED ALWAYS AS IDENTITY,
  aggregate_type text,
  aggregate_id   text,
  headers        jsonb,
  payload        jsonb
);
CREATE INDEX ON outbox (seq);
