//! A value that is built from files, and rebuilt when they change.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::{Mutex, RwLock};
use tls::{Error, Pem};

type Build<T> = Box<dyn Fn(&[Pem]) -> Result<T, Error> + Send + Sync>;

/// The value and its files. Changes are detected by content, because a file that is replaced by a copy or a symbolic
/// link may keep its modification time.
pub(super) struct ReloadableFromFiles<T> {
    /// Each path with the name of the configuration option that sets it.
    files: Vec<(&'static str, PathBuf)>,
    build: Build<T>,
    current: RwLock<Arc<T>>,
    state: Mutex<ReloadState>,
}

struct ReloadState {
    contents_in_use: Vec<Pem>,
    last_read_contents: Result<Vec<Pem>, Error>,
    error: Option<Error>,
}

impl<T> ReloadableFromFiles<T> {
    /// Reads the files, each given with the option that names it. `build` receives them in this order.
    pub fn open(
        files: &[(&'static str, &Path)],
        build: impl Fn(&[Pem]) -> Result<T, Error> + Send + Sync + 'static,
    ) -> Result<Self, Error> {
        let files: Vec<_> = files.iter().map(|(option, path)| (*option, path.to_path_buf())).collect();
        let in_use = read_pem_files(&files)?;
        let current = RwLock::new(Arc::new(build(&in_use)?));
        let state =
            Mutex::new(ReloadState { last_read_contents: Ok(in_use.clone()), contents_in_use: in_use, error: None });
        Ok(ReloadableFromFiles { files, build: Box::new(build), current, state })
    }

    /// Returns the value that was built from the last valid files.
    pub fn get(&self) -> Arc<T> {
        self.current.read().clone()
    }

    /// Returns the error if the files on disk were rejected.
    pub fn reload_error(&self) -> Option<Error> {
        self.state.lock().error.clone()
    }

    /// Reads the files. A change takes effect only when two calls in a row see it, because a certificate and its key
    /// are replaced one after the other.
    pub fn poll_files(&self) {
        let contents = read_pem_files(&self.files);
        let mut state = self.state.lock();
        if contents != state.last_read_contents {
            state.last_read_contents = contents;
            state.error = None;
            return;
        }
        if contents.as_ref() == Ok(&state.contents_in_use) {
            return;
        }
        // Rejected files are tried again each time, because a certificate may become valid later.
        match contents.and_then(|contents| Ok(((self.build)(&contents)?, contents))) {
            Ok((value, contents)) => {
                tracing::info!(file = contents[0].origin, "new connections use the changed certificates");
                *self.current.write() = Arc::new(value);
                state.contents_in_use = contents;
                state.error = None;
            }
            Err(error) if state.error.is_none() => {
                tracing::error!(%error, "changed certificates are refused; the previous ones stay in use");
                state.error = Some(error);
            }
            Err(_) => {}
        }
    }
}

fn read_pem_files(files: &[(&str, PathBuf)]) -> Result<Vec<Pem>, Error> {
    files.iter().map(|(option, path)| Pem::read(format!("{option} = {}", path.display()), path)).collect()
}
