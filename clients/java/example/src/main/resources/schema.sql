-- Bosingak's ids are case-sensitive, so the tables use a binary collation.
-- A cancelled booking keeps its row, so that an older event cannot bring it back.
CREATE TABLE IF NOT EXISTS bookings (
    concert VARCHAR(24) NOT NULL,
    id VARCHAR(36) NOT NULL,
    user_id VARCHAR(128) NOT NULL,
    seat VARCHAR(32) NOT NULL,
    booked BOOLEAN NOT NULL,
    won BIGINT NOT NULL,
    version BIGINT NOT NULL,
    PRIMARY KEY (concert, id)
) COLLATE utf8mb4_bin;

-- The start for which a concert's reminders are scheduled; 0 while it has none.
CREATE TABLE IF NOT EXISTS concerts (
    id VARCHAR(24) NOT NULL PRIMARY KEY,
    starts_at_ms BIGINT NOT NULL
) COLLATE utf8mb4_bin;

CREATE TABLE IF NOT EXISTS reports (
    day DATE NOT NULL,
    concert VARCHAR(24) NOT NULL,
    seats INT NOT NULL,
    won BIGINT NOT NULL,
    PRIMARY KEY (day, concert)
) COLLATE utf8mb4_bin;
