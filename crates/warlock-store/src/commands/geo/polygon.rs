//! The area of `BYPOLYGON`. Its edges are straight on a map of longitudes and latitudes.

use std::f64::consts::PI;

use super::{Place, radians};
use crate::commands::args::Args;
use crate::commands::{Outcome, refuse};

/// At least three vertices. The last is joined to the first.
#[derive(Clone, Debug)]
pub(super) struct Polygon(Vec<Place>);

/// So many edges are passed in the time that it takes to look at a member.
const EDGES_PER_WORK: u64 = 16;

impl Polygon {
    /// Takes the number of vertices, and these.
    pub(super) fn parse(args: &mut Args<'_>) -> Outcome<Self> {
        let count = args.next_integer_or("ERR invalid number of vertices")?;
        let count = usize::try_from(count).unwrap_or(0);
        if count < 3 || count > args.len() / 2 {
            return refuse("ERR GEOSEARCH BYPOLYGON must have at least 3 vertices");
        }
        (0..count).map(|_| Place::parse(args)).collect::<Outcome<_>>().map(Self)
    }

    /// Where distances are measured from: the point of the surface above the mean of the vertices.
    pub(super) fn middle(&self) -> Place {
        let (mut x, mut y, mut z) = (0.0, 0.0, 0.0);
        for vertex in &self.0 {
            let (longitude, latitude) = (radians(vertex.longitude), radians(vertex.latitude));
            x += libm::cos(latitude) * libm::cos(longitude);
            y += libm::cos(latitude) * libm::sin(longitude);
            z += libm::sin(latitude);
        }
        let degrees = |angle: f64| angle / (PI / 180.0);
        let latitude = degrees(libm::atan2(z, libm::hypot(x, y)));
        Place { longitude: degrees(libm::atan2(y, x)), latitude }
    }

    /// Degrees between which it lies: south, north, west and east.
    pub(super) fn bounds(&self) -> [f64; 4] {
        self.0.iter().fold([90.0, -90.0, 180.0, -180.0], |[south, north, west, east], vertex| {
            let Place { longitude, latitude } = *vertex;
            [latitude.min(south), latitude.max(north), longitude.min(west), longitude.max(east)]
        })
    }

    /// A place is within if an odd number of edges passes east of it.
    pub(super) fn contains(&self, place: Place) -> bool {
        let passes_east = |(from, to): &(&Place, &Place)| {
            let (width, height) = (to.longitude - from.longitude, to.latitude - from.latitude);
            let crossing = || width * (place.latitude - from.latitude) / height + from.longitude;
            (from.latitude > place.latitude) != (to.latitude > place.latitude)
                && place.longitude < crossing()
        };
        let edges = self.0.iter().cycle().skip(1).zip(&self.0);
        edges.filter(passes_east).count() % 2 == 1
    }

    /// The work of [`contains`](Self::contains).
    pub(super) const fn cost(&self) -> u64 {
        self.0.len() as u64 / EDGES_PER_WORK
    }
}
