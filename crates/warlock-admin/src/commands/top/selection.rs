//! What the user has chosen with the keyboard.

use std::cmp::Reverse;

use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};

use super::poll::Question;
use crate::cluster::locks::{Lock, LockId};

const FILTER_LENGTH_MAX: usize = 64;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Order {
    #[default]
    LongestWait,
    Waiters,
    Name,
}

#[derive(Debug, Default)]
pub(super) struct Selection {
    pub(super) order: Order,
    pub(super) filter: String,
    /// Keys go into the filter.
    pub(super) is_typing: bool,
    /// The selected lock. It is kept by name, because the rows move.
    selected: Option<LockId>,
    pub(super) is_open: bool,
    /// Rows of the open queue that are scrolled away.
    pub(super) scroll: usize,
}

/// What follows from a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reaction {
    Redraw,
    /// Other locks have to be fetched.
    Ask,
    Quit,
}

impl Selection {
    /// Sorts the locks, or leaves only the one that is open.
    pub(super) fn arrange(&self, locks: &mut Vec<Lock>) {
        match self.order {
            _ if self.is_open => locks.retain(|it| Some(&it.id) == self.selected.as_ref()),
            Order::LongestWait => locks.sort_by_key(|it| Reverse(it.longest_wait_ms())),
            Order::Waiters => locks.sort_by_key(|it| Reverse(it.waiter_count)),
            Order::Name => locks.sort_by(|one, other| one.id.cmp(&other.id)),
        }
    }

    /// The place of the selected lock among those that are shown.
    pub(super) fn place(&self, locks: &[Lock]) -> usize {
        locks.iter().position(|it| Some(&it.id) == self.selected.as_ref()).unwrap_or(0)
    }

    pub(super) fn question(&self) -> Question {
        Question {
            filter: self.filter.clone(),
            open: self.selected.clone().filter(|_| self.is_open),
        }
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "other keys do nothing")]
    pub(super) fn press(&mut self, key: KeyEvent, locks: &[Lock]) -> Reaction {
        let (before, place) = (self.question(), self.place(locks));
        let name = |place: usize| locks.get(place).or(locks.last()).map(|it| it.id.clone());
        let rows = locks.first().map_or(0, |it| it.holders.len() + it.waiters.len());
        match key.code {
            KeyCode::Char('c') if key.modifiers.contains(KeyModifiers::CONTROL) => {
                return Reaction::Quit;
            }
            KeyCode::Char(letter) if self.is_typing => {
                self.filter.extend((self.filter.len() < FILTER_LENGTH_MAX).then_some(letter));
            }
            KeyCode::Backspace if self.is_typing => _ = self.filter.pop(),
            KeyCode::Enter if self.is_typing => self.is_typing = false,
            KeyCode::Char('q') => return Reaction::Quit,
            KeyCode::Esc | KeyCode::Backspace | KeyCode::Left if self.is_open => {
                self.is_open = false;
            }
            KeyCode::Down | KeyCode::Char('j') if self.is_open => {
                self.scroll = rows.saturating_sub(1).min(self.scroll + 1);
            }
            KeyCode::Up | KeyCode::Char('k') if self.is_open => {
                self.scroll = self.scroll.saturating_sub(1);
            }
            _ if self.is_open => {}
            KeyCode::Esc => (self.filter, self.is_typing) = (String::new(), false),
            KeyCode::Char('/') => self.is_typing = true,
            KeyCode::Char('s') => {
                self.order = match self.order {
                    Order::LongestWait => Order::Waiters,
                    Order::Waiters => Order::Name,
                    Order::Name => Order::LongestWait,
                };
            }
            KeyCode::Down | KeyCode::Char('j') => self.selected = name(place + 1),
            KeyCode::Up | KeyCode::Char('k') => self.selected = name(place.saturating_sub(1)),
            KeyCode::Enter | KeyCode::Right if !locks.is_empty() => {
                (self.selected, self.is_open, self.scroll) = (name(place), true, 0);
            }
            _ => {}
        }
        if self.question() == before { Reaction::Redraw } else { Reaction::Ask }
    }
}
