-- The tables of Bosingak's outbox and inbox, for PostgreSQL.
-- Ids are binary, so that no collation applies. Times are milliseconds since 1970 (UTC).

CREATE TABLE IF NOT EXISTS bosingak_outbox (
    seq        bigint      GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    namespace  bytea       NOT NULL,
    trigger_id bytea       NOT NULL,
    operation  varchar(16) NOT NULL,
    request_id bytea       NOT NULL,
    body       bytea       NOT NULL,
    created    bigint      NOT NULL,
    error      varchar(500)
);
CREATE INDEX IF NOT EXISTS bosingak_outbox_waiting ON bosingak_outbox (seq) WHERE error IS NULL;
CREATE INDEX IF NOT EXISTS bosingak_outbox_trigger ON bosingak_outbox (trigger_id, seq);

CREATE TABLE IF NOT EXISTS bosingak_relay (
    id        integer      PRIMARY KEY,
    owner     varchar(128) NOT NULL,
    lease_end bigint       NOT NULL
);

CREATE TABLE IF NOT EXISTS bosingak_inbox (
    idempotency_key bytea  NOT NULL,
    created         bigint NOT NULL,
    handled         bigint NOT NULL,
    output          bytea,
    PRIMARY KEY (idempotency_key, created)
);
CREATE INDEX IF NOT EXISTS bosingak_inbox_handled ON bosingak_inbox (handled);
