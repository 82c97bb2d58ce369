//! System calls that the standard library lacks: entering a network namespace, creating a TUN interface, and shutting
//! down ext4.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

/// `IFF_NO_PI` in linux/if_tun.h: packets are read and written without the header of flags and protocol.
const NO_HEADER: libc::c_short = 0x1000;
const TUN: libc::c_short = 0x0001;
/// `_IOW('T', 202, int)`.
const SET_INTERFACE: libc::c_ulong = 0x4004_54ca;
/// `_IOR('X', 125, __u32)`: ext4 stops writing at once.
const EXT4_SHUTDOWN: libc::c_ulong = 0x8004_587d;
/// `EXT4_GOING_FLAGS_NOLOGFLUSH`: nothing more is written to the disk, not even the journal.
const WITHOUT_FLUSH: u32 = 2;

/// Moves the calling thread into a network namespace from `ip netns`. Threads and processes that it starts later
/// inherit the namespace. Fails if the namespace does not exist, or without the privilege.
pub fn enter(namespace: &str) -> io::Result<()> {
    enter_file(&File::open(Path::new("/run/netns").join(namespace))?)
}

/// Runs `work` on a thread in another network namespace.
pub fn within<T: Send>(namespace: &str, work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    std::thread::scope(|scope| {
        let inside = scope.spawn(|| {
            enter(namespace)?;
            work()
        });
        inside.join().unwrap_or_else(|_| Err(io::Error::other("a thread in a namespace panicked")))
    })
}

fn enter_file(namespace: &File) -> io::Result<()> {
    #[expect(unsafe_code, reason = "setns takes a descriptor, which is open, and a flag")]
    let entered = unsafe { libc::setns(namespace.as_raw_fd(), libc::CLONE_NEWNET) };
    if entered == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Creates a TUN interface in the calling thread's namespace. Each read of the file returns one outgoing packet, and
/// each write injects an incoming one. Closing the file removes the interface. Fails without TUN support or the
/// privilege.
pub fn tun(name: &str) -> io::Result<File> {
    #[repr(C)]
    struct Request {
        name: [u8; 16],
        flags: libc::c_short,
        rest: [u8; 22],
    }
    let file = OpenOptions::new().read(true).write(true).open("/dev/net/tun")?;
    let mut request = Request { name: [0; 16], flags: TUN | NO_HEADER, rest: [0; 22] };
    request.name[..name.len()].copy_from_slice(name.as_bytes());
    #[expect(unsafe_code, reason = "the request is a struct ifreq, 40 bytes, that outlives the call")]
    let set = unsafe { libc::ioctl(file.as_raw_fd(), SET_INTERFACE, &raw mut request) };
    if set == 0 { Ok(file) } else { Err(io::Error::last_os_error()) }
}

/// Simulates a power cut on a mounted ext4: unsynced writes are lost, and every later write fails. Fails on another
/// file system, or without the privilege.
pub fn cut_power(mounted: &Path) -> io::Result<()> {
    let directory = File::open(mounted)?;
    let mut flags = WITHOUT_FLUSH;
    #[expect(unsafe_code, reason = "the argument is a __u32 that outlives the call")]
    let cut = unsafe { libc::ioctl(directory.as_raw_fd(), EXT4_SHUTDOWN, &raw mut flags) };
    if cut == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Compiles C source into a shared library in `directory`, and returns its path.
pub fn compile_library(directory: &Path, source: &str) -> io::Result<PathBuf> {
    let file = directory.join("shim.c");
    let library = directory.join("shim.so");
    std::fs::write(&file, source)?;
    command("cc", &["-shared", "-fPIC", "-O2", "-o", &library.to_string_lossy(), &file.to_string_lossy()])?;
    Ok(library)
}

/// Runs a command and returns its standard output. If the command fails, the error contains its standard error.
pub fn command(program: &str, arguments: &[&str]) -> io::Result<String> {
    let output = std::process::Command::new(program)
        .args(arguments)
        .output()
        .map_err(|error| io::Error::new(error.kind(), format!("{program}: {error}")))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let printed = String::from_utf8_lossy(&output.stderr);
    Err(io::Error::other(format!("{program} {}: {}, {}", arguments.join(" "), output.status, printed.trim())))
}
