CREATE TABLE processed_messages (message_id text PRIMARY KEY, processed_at timestamptz DEFAULT now());
CREATE TABLE orders (id text, data jsonb);
