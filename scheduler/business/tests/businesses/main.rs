//! The scheduler's businesses on its state machine, over rows in memory. Series need the server's calculation of dates,
//! so their tests are in `server/tests/series`.

mod audit;
mod debounce;
mod shifts;
mod work;
mod world;
