//! Frames that wait for one peer on one lane: bounded, and in order.

use std::collections::VecDeque;

use super::frame::Frame;
use super::limits::{
    QUEUE_BYTES_MAX, QUEUE_FRAMES_MAX, QUEUE_SHORT_BYTES, QUEUE_SHORT_FRAMES, WRITE_BYTES_MAX,
    WRITE_FRAMES_MAX,
};

#[derive(Debug, Default)]
pub(super) struct SendQueue {
    frames: VecDeque<Frame>,
    bytes: usize,
}

impl SendQueue {
    /// Appends `frame`, or returns false if the queue is full. Roles resend what is lost.
    pub(super) fn push(&mut self, frame: Frame) -> bool {
        let is_full = self.bytes + frame.len() > QUEUE_BYTES_MAX;
        if self.frames.len() >= QUEUE_FRAMES_MAX || is_full {
            return false;
        }
        self.bytes += frame.len();
        self.frames.push_back(frame);
        true
    }

    pub(super) fn take(&mut self, out: &mut VecDeque<Frame>) {
        let mut bytes = 0;
        while out.len() < WRITE_FRAMES_MAX
            && bytes < WRITE_BYTES_MAX
            && let Some(frame) = self.frames.pop_front()
        {
            bytes += frame.len();
            out.push_back(frame);
        }
        self.bytes -= bytes;
    }

    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether there is room for a note.
    pub(super) fn is_short(&self) -> bool {
        self.bytes <= QUEUE_SHORT_BYTES && self.frames.len() <= QUEUE_SHORT_FRAMES
    }

    pub(super) fn is_empty(&self) -> bool {
        self.frames.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(length: usize) -> Frame {
        bytes::Bytes::from(vec![0; length]).into()
    }

    #[test]
    fn a_lane_is_full_at_its_limits() {
        let mut queue = SendQueue::default();
        for _ in 0..QUEUE_FRAMES_MAX {
            assert!(queue.push(frame(1)));
        }
        assert!(!queue.push(frame(1)));
        queue = SendQueue::default();
        assert!(queue.push(frame(QUEUE_BYTES_MAX - 1)));
        assert!(queue.push(frame(1)));
        assert!(!queue.push(frame(1)));
        queue.take(&mut VecDeque::new());
        assert!(queue.push(frame(1)));
    }

    #[test]
    fn one_write_is_bounded() {
        let mut queue = SendQueue::default();
        for _ in 0..2 * WRITE_FRAMES_MAX {
            assert!(queue.push(frame(1)));
        }
        let mut out = VecDeque::new();
        queue.take(&mut out);
        assert_eq!(out.len(), WRITE_FRAMES_MAX);
        queue = SendQueue::default();
        for _ in 0..3 {
            assert!(queue.push(frame(WRITE_BYTES_MAX)));
        }
        out.clear();
        queue.take(&mut out);
        assert_eq!(out.len(), 1);
    }
}
