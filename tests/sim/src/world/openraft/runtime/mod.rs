//! A deterministic async runtime for openraft. The world polls the tasks of all nodes on one thread, in virtual time.
//!
//! Every task belongs to a node. It is polled when it has been woken and its node is running, and it is dropped when
//! the node crashes. The node's random number generator chooses among ready tasks, so the order is arbitrary, as with
//! real threads, but the same for the same seed.
//!
//! Tasks read their node's monotonic clock, which drifts. Timers are events of the world, so a paused process wakes
//! late without noticing the pause.
//!
//! Tasks communicate through tokio's channels, as in the product. These need no tokio runtime.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::fmt;
use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use openraft_rt::{AsyncRuntime, OptionalSend};
use openraft_rt_tokio::TokioRuntime;
use tokio::sync::oneshot;

use crate::clock::Clock;
use crate::events::Micros;
use crate::rng::Rng;

/// The uptime of every process at the start of a run, so that subtracting from an instant does not underflow.
const UPTIME: Duration = Duration::from_secs(86_400);

type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

thread_local! {
    static HERE: RefCell<Processes> = RefCell::default();
}

/// The processes of all nodes.
#[derive(Default)]
struct Processes {
    now: Micros,
    /// The node whose task is running.
    current: usize,
    all: Vec<Process>,
    alarms: Vec<Alarm>,
}

struct Process {
    clock: Clock,
    rng: Rng,
    life: u32,
    /// Whether the process is paused. Its tasks are then not polled.
    stopped: bool,
    tasks: BTreeMap<u64, (Arc<Wakeup>, Option<Task>)>,
    tasks_made: u64,
    /// A sorted set, because a watch channel wakes its receivers in a random order.
    ready: BTreeSet<u64>,
    timers: BTreeMap<u64, Waker>,
    timers_made: u64,
}

/// A timer that the world must schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Alarm {
    pub node: usize,
    /// The expiry, in the world's time.
    pub at: Micros,
    /// Number of the timer, for [`ring`].
    pub timer: u64,
}

/// The waker of a task.
struct Wakeup {
    node: usize,
    life: u32,
    task: u64,
    queued: AtomicBool,
}

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.queued.swap(true, Ordering::Relaxed) {
            return;
        }
        // When the thread ends, the remaining tasks are dropped and may wake each other. Ignore that.
        let _ = HERE.try_with(|here| {
            let mut here = here.borrow_mut();
            let process = here.all.get_mut(self.node).filter(|process| process.life == self.life);
            if let Some(process) = process {
                process.ready.insert(self.task);
            }
        });
    }
}

fn with<T>(f: impl FnOnce(&mut Processes) -> T) -> T {
    HERE.with(|here| f(&mut here.borrow_mut()))
}

fn current<T>(f: impl FnOnce(&mut Process) -> T) -> T {
    with(|here| {
        let current = here.current;
        f(here.all.get_mut(current).expect("a task runs in a process"))
    })
}

/// The processes of a partition that is not running.
#[derive(Default)]
pub struct Parked(Processes);

/// Runs `f` with these processes as the runtime's. Their tasks must not be woken at any other time.
pub fn resume<T>(parked: &mut Parked, f: impl FnOnce() -> T) -> T {
    with(|here| std::mem::swap(here, &mut parked.0));
    let result = f();
    with(|here| std::mem::swap(here, &mut parked.0));
    result
}

/// Resets the runtime, with one process for each clock and random number generator.
pub fn begin(processes: impl IntoIterator<Item = (Clock, Rng)>) {
    clear();
    with(|here| {
        here.now = 0;
        here.all = processes.into_iter().map(|(clock, rng)| Process::new(clock, rng)).collect();
    });
}

/// Ends every process.
pub fn clear() {
    // Drop the tasks after the borrow ends, because dropping a task can wake others.
    let gone = with(|here| (std::mem::take(&mut here.all), std::mem::take(&mut here.alarms)));
    drop(gone);
}

/// Ends a process, and drops its tasks and timers.
pub fn kill(node: usize) {
    let gone = with(|here| {
        here.current = node;
        let process = &mut here.all[node];
        process.life += 1;
        process.ready.clear();
        (std::mem::take(&mut process.tasks), std::mem::take(&mut process.timers))
    });
    drop(gone);
}

/// Pauses or resumes a process.
pub fn stop(node: usize, stopped: bool) {
    with(|here| here.all[node].stopped = stopped);
}

/// Advances the time.
pub fn advance(now: Micros) {
    with(|here| here.now = here.now.max(now));
}

/// Runs `f` in the context of a node. The tasks that it spawns belong to that node.
pub fn within<T>(node: usize, f: impl FnOnce() -> T) -> T {
    with(|here| here.current = node);
    f()
}

/// Polls one ready task of the first node that has any. Returns the node and the task's number.
pub fn poll_one() -> Option<(usize, u64)> {
    let (node, number, wakeup, mut task) = with(|here| {
        loop {
            let node = here.all.iter().position(|process| !process.stopped && !process.ready.is_empty())?;
            here.current = node;
            let process = &mut here.all[node];
            let place = process.rng.below(process.ready.len() as u64) as usize;
            let number = process.ready.iter().nth(place).copied()?;
            process.ready.remove(&number);
            // A finished task can still be woken through an old waker.
            if let Some((wakeup, task)) = process.tasks.get_mut(&number)
                && let Some(task) = task.take()
            {
                return Some((node, number, wakeup.clone(), task));
            }
        }
    })?;
    wakeup.queued.store(false, Ordering::Relaxed);
    let waker = Waker::from(wakeup);
    let over = task.as_mut().poll(&mut Context::from_waker(&waker)).is_ready();
    let gone = with(|here| {
        let tasks = &mut here.all[node].tasks;
        if over {
            return tasks.remove(&number).map(|_| task);
        }
        if let Some((_, slot)) = tasks.get_mut(&number) {
            *slot = Some(task);
        }
        None
    });
    drop(gone);
    Some((node, number))
}

/// Returns the timers that were started since the last call.
pub fn alarms() -> Vec<Alarm> {
    with(|here| std::mem::take(&mut here.alarms))
}

/// Expires a timer, and wakes its task.
pub fn ring(node: usize, timer: u64) {
    let waker = with(|here| here.all[node].timers.remove(&timer));
    if let Some(waker) = waker {
        waker.wake();
    }
}

/// Returns the time that has passed since `moment` on a node's clock.
pub fn since(node: usize, moment: Instant) -> Duration {
    with(|here| {
        let now = here.now;
        here.all[node].now(now).0.saturating_sub(moment.0)
    })
}

impl Process {
    fn new(clock: Clock, rng: Rng) -> Self {
        Process {
            clock,
            rng,
            life: 0,
            stopped: false,
            tasks: BTreeMap::new(),
            tasks_made: 0,
            ready: BTreeSet::new(),
            timers: BTreeMap::new(),
            timers_made: 0,
        }
    }

    fn now(&self, now: Micros) -> Instant {
        Instant(UPTIME + self.clock.mono_duration(now))
    }
}

/// An instant on one node's monotonic clock. It cannot be compared with those of other nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Instant(Duration);

impl Instant {
    /// Returns the time from the boot of the node's machine to this instant.
    #[must_use]
    pub fn uptime(self) -> Duration {
        self.0
    }
}

impl openraft_rt::Instant for Instant {
    fn checked_add(&self, duration: Duration) -> Option<Self> {
        self.0.checked_add(duration).map(Instant)
    }

    fn checked_sub(&self, duration: Duration) -> Option<Self> {
        self.0.checked_sub(duration).map(Instant)
    }

    fn now() -> Self {
        with(|here| here.all[here.current].now(here.now))
    }
}

impl Add<Duration> for Instant {
    type Output = Self;

    fn add(self, more: Duration) -> Self {
        Instant(self.0.saturating_add(more))
    }
}

impl AddAssign<Duration> for Instant {
    fn add_assign(&mut self, more: Duration) {
        *self = *self + more;
    }
}

impl Sub<Duration> for Instant {
    type Output = Self;

    fn sub(self, less: Duration) -> Self {
        Instant(self.0 - less)
    }
}

impl SubAssign<Duration> for Instant {
    fn sub_assign(&mut self, less: Duration) {
        *self = *self - less;
    }
}

impl Sub for Instant {
    type Output = Duration;

    fn sub(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}

/// A future that completes at an instant.
#[derive(Debug)]
pub struct Sleep {
    until: Instant,
    timer: Option<u64>,
}

impl Sleep {
    fn until(until: Instant) -> Self {
        Sleep { until, timer: None }
    }
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let (until, known) = (self.until, self.timer);
        let waits = with(|here| {
            let (node, world) = (here.current, here.now);
            let process = &mut here.all[node];
            let left = until - process.now(world);
            if left.is_zero() {
                return None;
            }
            let timer = known.filter(|timer| process.timers.contains_key(timer)).unwrap_or_else(|| {
                process.timers_made += 1;
                // Round up. With a drifting clock the timer may still expire early, and the next poll then starts a new
                // one.
                let length = process.clock.lasts(left.as_micros() as Micros) + 1;
                here.alarms.push(Alarm { node, at: world + length, timer: process.timers_made });
                process.timers_made
            });
            Some((timer, process.timers.insert(timer, context.waker().clone())))
        });
        let Some((timer, replaced)) = waits else { return Poll::Ready(()) };
        drop(replaced);
        self.timer = Some(timer);
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        let Some(timer) = self.timer else { return };
        // Timer numbers are never reused, so a timer of a crashed process cannot affect its successor.
        let gone = HERE.try_with(|here| {
            let mut here = here.borrow_mut();
            let current = here.current;
            here.all.get_mut(current).and_then(|process| process.timers.remove(&timer))
        });
        drop(gone);
    }
}

/// A future with a deadline.
pub struct Timeout<F> {
    future: Pin<Box<F>>,
    sleep: Sleep,
}

impl<F: Future> Future for Timeout<F> {
    type Output = Result<F::Output, Elapsed>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        if let Poll::Ready(output) = self.future.as_mut().poll(context) {
            return Poll::Ready(Ok(output));
        }
        pin!(&mut self.sleep).poll(context).map(|()| Err(Elapsed))
    }
}

/// The error of an expired timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Elapsed;

impl fmt::Display for Elapsed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the deadline has passed")
    }
}

/// The join handle of a task.
#[derive(Debug)]
pub struct Joining<T>(oneshot::Receiver<T>);

impl<T> Future for Joining<T> {
    type Output = Result<T, Gone>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.0).poll(context).map_err(|_| Gone)
    }
}

/// The error of joining a task that was dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gone;

impl fmt::Display for Gone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the task was dropped")
    }
}

/// The random number generator of the node whose task is running.
#[derive(Clone, Copy, Debug)]
pub struct ProcessRng;

impl rand::TryRng for ProcessRng {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        Ok((self.try_next_u64()? >> 32) as u32)
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        Ok(current(|process| process.rng.draw()))
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        for chunk in bytes.chunks_mut(8) {
            let drawn = self.try_next_u64()?.to_le_bytes();
            chunk.copy_from_slice(&drawn[..chunk.len()]);
        }
        Ok(())
    }
}

/// The implementation of openraft's `AsyncRuntime`.
#[derive(Debug)]
pub struct Runtime;

impl AsyncRuntime for Runtime {
    type JoinError = Gone;
    type JoinHandle<T: OptionalSend + 'static> = Joining<T>;
    type Sleep = Sleep;
    type Instant = Instant;
    type TimeoutError = Elapsed;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = Timeout<T>;
    type ThreadLocalRng = ProcessRng;
    type Mpsc = <TokioRuntime as AsyncRuntime>::Mpsc;
    type Watch = <TokioRuntime as AsyncRuntime>::Watch;
    type Oneshot = <TokioRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> Joining<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        let (tell, told) = oneshot::channel();
        let task: Task = Box::pin(async move {
            // The join handle may have been dropped.
            let _ = tell.send(future.await);
        });
        with(|here| {
            let node = here.current;
            let process = &mut here.all[node];
            process.tasks_made += 1;
            let number = process.tasks_made;
            let wakeup = Arc::new(Wakeup { node, life: process.life, task: number, queued: AtomicBool::new(true) });
            process.tasks.insert(number, (wakeup, Some(task)));
            process.ready.insert(number);
        });
        Joining(told)
    }

    fn sleep(duration: Duration) -> Sleep {
        Sleep::until(<Instant as openraft_rt::Instant>::now() + duration)
    }

    fn sleep_until(deadline: Instant) -> Sleep {
        Sleep::until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(duration: Duration, future: F) -> Timeout<F> {
        Timeout { future: Box::pin(future), sleep: Self::sleep(duration) }
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(deadline: Instant, future: F) -> Timeout<F> {
        Timeout { future: Box::pin(future), sleep: Sleep::until(deadline) }
    }

    /// Always returns false: a panic in a task is reported as a violation, and ends the run.
    fn is_panic(_: &Gone) -> bool {
        false
    }

    fn thread_rng() -> ProcessRng {
        ProcessRng
    }

    /// Creates one process without faults, for openraft's runtime test suite.
    fn new(_threads: usize) -> Self {
        begin([(Clock::default(), Rng::new(1))]);
        Runtime
    }

    fn block_on<F, T>(&mut self, future: F) -> T
    where
        F: Future<Output = T>,
    {
        let main = Arc::new(Wakeup { node: 0, life: 0, task: 0, queued: AtomicBool::new(true) });
        let waker = Waker::from(main.clone());
        let mut future = pin!(future);
        let mut waits: BTreeMap<(Micros, u64), usize> = BTreeMap::new();
        loop {
            within(0, || ());
            if main.queued.swap(false, Ordering::Relaxed) {
                if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
                    return output;
                }
            } else if poll_one().is_none() {
                let next = waits.pop_first();
                let ((at, timer), node) = next.expect("a task waits for a timer");
                advance(at);
                ring(node, timer);
            }
            waits.extend(alarms().into_iter().map(|alarm| ((alarm.at, alarm.timer), alarm.node)));
        }
    }

    async fn spawn_blocking<F, T>(f: F) -> Result<T, std::io::Error>
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        Ok(f())
    }
}

#[cfg(test)]
mod tests;
