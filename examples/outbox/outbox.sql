CREATE TABLE outbox (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    topic text NOT NULL,
    key text,
    -- With this bound, the relay's 100 rows fit into one transaction.
    value text NOT NULL CHECK (octet_length(value) <= 65536)
);
