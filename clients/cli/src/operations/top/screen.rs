//! The terminal of `bosingak top`: reads keys, draws frames, and restores the terminal on every exit.

use std::time::Duration;

use crossterm::event::{Event as TerminalEvent, EventStream, KeyCode, KeyEvent, KeyEventKind, KeyModifiers};
use futures::StreamExt;
use ratatui::DefaultTerminal;
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::draw;
use super::poll::Poller;
use super::snapshot::PollRound;
use super::view::{Event, Key, View};
use crate::common::failure::Failure;

/// The exit codes that shells use for SIGINT and SIGTERM.
const EXIT_INTERRUPTED: u8 = 130;
const EXIT_TERMINATED: u8 = 143;

/// The terminal in raw mode, on its alternate screen. A drop restores it, and so does a panic before its message is
/// printed.
struct Screen(DefaultTerminal);

impl Screen {
    fn enter() -> Result<Screen, Failure> {
        ratatui::try_init().map(Screen).map_err(|error| {
            Failure::error(format!("cannot draw on this terminal: {error}")).with_hint_if_missing("-o json")
        })
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        ratatui::restore();
    }
}

/// Shows the view until the user quits.
pub async fn run(mut poller: Poller, interval: Duration) -> Result<u8, Failure> {
    let mut interrupted = signal(SignalKind::interrupt())?;
    let mut terminated = signal(SignalKind::terminate())?;
    let mut screen = Screen::enter()?;
    let uses_colour = crate::common::output::wants_colour();
    let mut view = View::new(interval);
    let mut terminal_events = EventStream::new();
    let mut ticks = tokio::time::interval(interval);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    // Polling has its own task, so that keys work while the nodes are polled. A `PollRound` has their responses.
    let (refresh_sender, mut refresh_requests) = tokio::sync::mpsc::channel::<()>(1);
    let (round_sender, mut rounds) = tokio::sync::mpsc::channel::<PollRound>(1);
    let polling_task = tokio::spawn(async move {
        while refresh_requests.recv().await.is_some() {
            if round_sender.send(poller.poll_all_nodes().await).await.is_err() {
                return;
            }
        }
    });
    let code = loop {
        screen.0.draw(|frame| draw::draw(&view, uses_colour, frame))?;
        if view.has_quit() {
            break 0;
        }
        tokio::select! {
            // Skip the tick if a refresh is already queued.
            _ = ticks.tick(), if !view.paused => drop(refresh_sender.try_send(())),
            Some(round) = rounds.recv() => view.handle_event(Event::PollRoundFinished(Box::new(round))),
            input = terminal_events.next() => match input {
                Some(Ok(input)) => if let Some(key) = to_key(&input) { view.handle_event(Event::Key(key)) },
                Some(Err(error)) => return Err(error.into()),
                // The terminal was closed.
                None => break 0,
            },
            code = exit_signal(&mut interrupted, &mut terminated) => break code,
        }
    };
    polling_task.abort();
    Ok(code)
}

async fn exit_signal(interrupted: &mut Signal, terminated: &mut Signal) -> u8 {
    tokio::select! {
        _ = interrupted.recv() => EXIT_INTERRUPTED,
        _ = terminated.recv() => EXIT_TERMINATED,
    }
}

/// Converts a terminal event to a key, if the view handles it.
fn to_key(input: &TerminalEvent) -> Option<Key> {
    let TerminalEvent::Key(KeyEvent { code, modifiers, kind, .. }) = input else { return None };
    if *kind == KeyEventKind::Release {
        return None;
    }
    Some(match code {
        KeyCode::Char('c') if modifiers.contains(KeyModifiers::CONTROL) => Key::Interrupt,
        KeyCode::Char(letter) => Key::Char(*letter),
        KeyCode::Up => Key::Up,
        KeyCode::Down => Key::Down,
        KeyCode::PageUp => Key::PageUp,
        KeyCode::PageDown => Key::PageDown,
        KeyCode::Esc => Key::Escape,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails if Ctrl-C is read as the letter c, or if a key release counts as a press.
    #[test]
    fn keys_are_understood() {
        let press = |code, modifiers| TerminalEvent::Key(KeyEvent::new(code, modifiers));
        assert_eq!(to_key(&press(KeyCode::Char('c'), KeyModifiers::CONTROL)), Some(Key::Interrupt));
        assert_eq!(to_key(&press(KeyCode::Char('c'), KeyModifiers::NONE)), Some(Key::Char('c')));
        assert_eq!(to_key(&press(KeyCode::Esc, KeyModifiers::NONE)), Some(Key::Escape));
        assert_eq!(to_key(&press(KeyCode::Tab, KeyModifiers::NONE)), None);
        let let_go = KeyEvent { kind: KeyEventKind::Release, ..KeyEvent::new(KeyCode::Char('q'), KeyModifiers::NONE) };
        assert_eq!(to_key(&TerminalEvent::Key(let_go)), None);
        assert_eq!(to_key(&TerminalEvent::Resize(80, 24)), None);
    }
}
