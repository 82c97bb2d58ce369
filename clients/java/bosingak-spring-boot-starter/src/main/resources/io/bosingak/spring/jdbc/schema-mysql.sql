-- The tables of Bosingak's outbox and inbox, for MySQL 8 and MariaDB.
-- Ids are binary, because a collation could make "A-1" equal to "a-1". Times are milliseconds since 1970 (UTC).

CREATE TABLE IF NOT EXISTS bosingak_outbox (
    seq        BIGINT         NOT NULL AUTO_INCREMENT PRIMARY KEY,
    namespace  VARBINARY(64)  NOT NULL,
    trigger_id VARBINARY(128) NOT NULL,
    operation  VARCHAR(16)    NOT NULL,
    request_id VARBINARY(128) NOT NULL,
    body       MEDIUMBLOB     NOT NULL,
    created    BIGINT         NOT NULL,
    error      VARCHAR(500),
    KEY bosingak_outbox_waiting (error, seq),
    KEY bosingak_outbox_trigger (trigger_id, seq)
) ENGINE = InnoDB DEFAULT CHARSET = utf8mb4;

CREATE TABLE IF NOT EXISTS bosingak_relay (
    id        INT          NOT NULL PRIMARY KEY,
    owner     VARCHAR(128) NOT NULL,
    lease_end BIGINT       NOT NULL
) ENGINE = InnoDB DEFAULT CHARSET = utf8mb4;

CREATE TABLE IF NOT EXISTS bosingak_inbox (
    idempotency_key VARBINARY(255) NOT NULL,
    created         BIGINT         NOT NULL,
    handled         BIGINT         NOT NULL,
    output          MEDIUMBLOB,
    PRIMARY KEY (idempotency_key, created),
    KEY bosingak_inbox_handled (handled)
) ENGINE = InnoDB;
