//! Code that all commands share: the connection, failures, output, and the parsing of arguments. It imports no command.

pub mod confirm;
pub mod context;
pub mod duration;
pub mod failure;
pub mod fit;
pub mod format;
pub mod global;
pub mod json;
pub mod money;
pub mod omissions;
pub mod operation_id;
pub mod options;
pub mod output;
pub mod paging;
pub mod plural;
pub mod table;
pub mod text_file;
pub mod timestamp;
pub mod when;
