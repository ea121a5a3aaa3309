//! Counts what each user holds of something that all users share.

use warlock_data::base::limits::HEADROOM_SHARE;
use warlock_data::log::entry::User;
use warlock_resp::mutant;

/// An amount for each [tenant](User::tenant), including users that have been deleted.
#[derive(Clone, Debug, Default)]
pub struct ByUser {
    /// In the order of the users, without those that have nothing.
    amounts: Vec<(User, u64)>,
    total: u64,
    /// Readers have a copy of these amounts.
    is_published: bool,
}

impl ByUser {
    #[inline]
    pub(crate) fn change(&mut self, user: User, difference: i64) {
        let changed = |old: u64| old.checked_add_signed(difference).expect("T4: it was counted");
        (self.total, self.is_published) = (changed(self.total), false);
        match self.place(user) {
            Ok(place) => match changed(self.amounts[place].1) {
                0 => _ = self.amounts.remove(place),
                amount => self.amounts[place].1 = amount,
            },
            Err(_) if difference == 0 => {}
            Err(place) => self.amounts.insert(place, (user.tenant(), changed(0))),
        }
    }

    /// Brings the readers' copy up to date.
    #[inline]
    pub(crate) fn publish(&mut self, copy: &mut Self) {
        if !std::mem::replace(&mut self.is_published, true) {
            copy.amounts.clone_from(&self.amounts);
            copy.total = self.total;
        }
    }

    /// The amount of one user.
    #[must_use]
    pub fn of(&self, user: User) -> u64 {
        self.place(user).map_or(0, |place| self.amounts[place].1)
    }

    /// The sum over all users.
    #[must_use]
    pub const fn total(&self) -> u64 {
        self.total
    }

    /// The user who has most.
    #[must_use]
    pub fn largest(&self) -> Option<(User, u64)> {
        self.iter().max_by_key(|(_, amount)| *amount)
    }

    /// The users who have anything, in the order of their numbers.
    pub fn iter(&self) -> impl Iterator<Item = (User, u64)> {
        self.amounts.iter().copied()
    }

    /// The limit of a shared table for `user`, who asks for `more` of it. It includes the headroom
    /// unless the user would then hold more than half of `limit` (T4).
    pub(crate) fn limit_for(&self, user: Option<User>, more: u64, limit: u64) -> u64 {
        let is_modest = |user| self.of(user) + more <= limit / 2 || mutant!(HeadroomForAll);
        if user.is_some_and(is_modest) { limit + limit / HEADROOM_SHARE } else { limit }
    }

    #[inline]
    fn place(&self, user: User) -> Result<usize, usize> {
        self.amounts.binary_search_by_key(&user.tenant(), |(user, _)| *user)
    }
}

impl PartialEq for ByUser {
    fn eq(&self, other: &Self) -> bool {
        self.amounts == other.amounts
    }
}
