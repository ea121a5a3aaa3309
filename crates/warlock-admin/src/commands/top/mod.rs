//! `top`: the nodes, the contended locks, the busiest commands and recent events, every second.

mod cells;
mod model;
mod poll;
mod screen;
mod selection;

use std::io::{self, IsTerminal};
use std::time::Duration;

use ratatui::DefaultTerminal;
use ratatui::crossterm::event;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout_at};
use warlock_client::Client;
use warlock_errors::ErrorCode;

use self::model::Model;
use self::poll::Pollers;
use self::selection::{Reaction, Selection};
use super::signals::{STOPPING, Signals};
use crate::output::Output;
use crate::output::failure::Failure;

/// How long one sample waits for nodes that are up. Rates need two answers, a second apart.
const SAMPLE_MAX: Duration = Duration::from_millis(3500);

/// The screen is drawn at least so often, so that it shows when all nodes have gone silent.
const REDRAW: Duration = Duration::from_secs(1);

/// Shows the screen until the user quits, or prints one sample.
pub(super) async fn top(once: bool, client: &Client, output: &Output) -> Result<(), Failure> {
    let mut model = Model::default();
    model.note_node(poll::first(client).await?);
    let mut pollers = Pollers::start(client);
    pollers.follow(&model);
    if once || !io::stdout().is_terminal() || !io::stdin().is_terminal() {
        let deadline = Instant::now() + SAMPLE_MAX;
        while !model.is_complete()
            && let Ok(Some(update)) = timeout_at(deadline, pollers.next()).await
        {
            model.note(update);
        }
        let sample = model.sample();
        output.show(&sample, &screen::text(&sample));
        return Ok(());
    }
    let unusable = |error| {
        let message = format!("cannot use the terminal: {error}");
        Failure::new(ErrorCode::InvalidUsage, message).advise("Add --once to print one sample.")
    };
    let mut terminal = ratatui::try_init().map_err(unusable)?;
    let ended = interact(&mut terminal, model, pollers).await;
    ratatui::restore();
    ended.map_err(unusable)
}

async fn interact(
    terminal: &mut DefaultTerminal,
    mut model: Model,
    mut pollers: Pollers,
) -> io::Result<()> {
    let (mut signals, mut selection) = (Signals::catch(&STOPPING)?, Selection::default());
    let (sender, mut events) = mpsc::channel(16);
    // A read of the terminal cannot be cancelled, so the thread ends with the process.
    std::thread::spawn(move || while sender.blocking_send(event::read()).is_ok() {});
    loop {
        let mut sample = model.sample();
        selection.arrange(&mut sample.locks);
        terminal.draw(|frame| {
            screen::draw(&sample, Some(&selection), frame.area(), frame.buffer_mut());
        })?;
        tokio::select! {
            _ = signals.next() => return Ok(()),
            () = sleep(REDRAW) => {}
            Some(update) = pollers.next() => {
                model.note(update);
                pollers.follow(&model);
            }
            Some(event) = events.recv() => {
                let key = event?.as_key_press_event();
                match key.map(|key| selection.press(key, &sample.locks)) {
                    Some(Reaction::Quit) => return Ok(()),
                    Some(Reaction::Ask) => pollers.ask(selection.question()),
                    Some(Reaction::Redraw) | None => {}
                }
            }
        }
    }
}
