//! Arguments of GEOSEARCH, GEORADIUS and related commands. Redis checks the key before the arguments, and looks up a member as soon as it
//! is named. That order decides which of several errors is returned.

use std::sync::Arc;

use super::super::args::Args;
use super::super::error::{CommandError, CommandResult};
use super::super::number::{parse_f64, parse_i64};
use super::cell::Point;
use super::polygon::{MAX_VERTICES, Polygon};
use super::shape::{Form, Shape};
use super::{point, unit};

/// The command whose arguments are parsed. A variant that ends in `Read` stands for the command with `_RO`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Command {
    Search,
    SearchStore,
    Radius,
    RadiusRead,
    RadiusByMember,
    RadiusByMemberRead,
}

impl Command {
    /// Whether options give the centre and the form. Otherwise they are the first arguments.
    fn is_search(self) -> bool {
        matches!(self, Self::Search | Self::SearchStore)
    }
}

/// The order of places in the reply.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Order {
    /// As they are found.
    #[default]
    Any,
    NearestFirst,
    FarthestFirst,
}

/// Where the result is to be stored.
#[derive(Clone, Copy, Debug)]
pub(super) struct Store<'a> {
    pub(super) key: &'a [u8],
    /// Scores are distances, not geohashes.
    pub(super) distances: bool,
}

/// The parsed options of a search.
#[derive(Default)]
pub(super) struct Options<'a> {
    pub(super) with_distance: bool,
    pub(super) with_hash: bool,
    pub(super) with_point: bool,
    pub(super) order: Order,
    /// 0: all.
    pub(super) count: usize,
    /// ANY: the search stops after `count` matches.
    pub(super) any: bool,
    pub(super) store: Option<Store<'a>>,
    centre: Option<Centre>,
    form: Option<(Form, f64)>,
}

#[derive(Clone, Copy)]
enum Centre {
    Place(Point),
    /// A member of a key that does not exist.
    Nowhere,
    Given(Point),
}

/// Facts about the searched sorted set, for the parser.
#[derive(Clone, Copy)]
pub(super) struct Within<'s> {
    /// Whether the key exists.
    pub(super) exists: bool,
    /// Whether BYPOLYGON is an option.
    pub(super) knows_polygons: bool,
    /// Returns the position of a member, if it is in the set.
    pub(super) place: &'s dyn Fn(&[u8]) -> Option<Point>,
}

impl Within<'_> {
    fn centre(&self, member: &[u8]) -> CommandResult<Centre> {
        if !self.exists {
            return Ok(Centre::Nowhere);
        }
        (self.place)(member)
            .map(Centre::Place)
            .ok_or_else(|| CommandError::reply("ERR could not decode requested zset member"))
    }
}

/// Takes a number; `what` names it in errors. The caller checks its sign.
fn size(args: &mut Args<'_>, what: &str) -> CommandResult<f64> {
    parse_f64(args.bytes()?).ok_or_else(|| CommandError::reply(format!("ERR need numeric {what}")))
}

/// Takes a radius and its unit.
fn circle(args: &mut Args<'_>) -> CommandResult<(Form, f64)> {
    let radius = size(args, "radius")?;
    if radius < 0.0 {
        return Err(CommandError::reply("ERR radius cannot be negative"));
    }
    Ok((Form::Circle(radius), unit(args.bytes()?)?))
}

/// Takes a width, a height and their unit.
fn rectangle(args: &mut Args<'_>) -> CommandResult<(Form, f64)> {
    let (width, height) = (size(args, "width")?, size(args, "height")?);
    if width < 0.0 || height < 0.0 {
        return Err(CommandError::reply(
            "ERR height or width cannot be negative",
        ));
    }
    Ok((Form::Box(width, height), unit(args.bytes()?)?))
}

/// Takes the number of vertices, and then the vertices.
fn polygon(args: &mut Args<'_>) -> CommandResult<Polygon> {
    let count = parse_i64(args.bytes()?).and_then(|count| i32::try_from(count).ok());
    let count = count.ok_or_else(|| CommandError::reply("ERR invalid number of vertices"))?;
    let count = usize::try_from(count).unwrap_or(0);
    if count < 3 || count > args.remaining() / 2 {
        return Err(CommandError::reply(
            "ERR GEOSEARCH BYPOLYGON must have at least 3 vertices",
        ));
    }
    if count > MAX_VERTICES {
        return Err(CommandError::reply(format!(
            "ERR GEOSEARCH BYPOLYGON must have at most {MAX_VERTICES} vertices"
        )));
    }
    let vertices = (0..count).map(|_| point(args));
    Ok(Polygon::new(vertices.collect::<CommandResult<_>>()?))
}

impl<'a> Options<'a> {
    /// Takes the arguments after the key that is searched.
    pub(super) fn parse(
        args: &mut Args<'a>,
        within: Within<'_>,
        command: Command,
    ) -> CommandResult<Self> {
        let mut options = Self::default();
        match command {
            Command::Search => {}
            Command::SearchStore => {
                options.store = Some(Store {
                    key: args.all()[1],
                    distances: false,
                });
            }
            Command::Radius | Command::RadiusRead => {
                options.centre = Some(Centre::Given(point(args)?));
                options.form = Some(circle(args)?);
            }
            Command::RadiusByMember | Command::RadiusByMemberRead => {
                options.centre = Some(within.centre(args.bytes()?)?);
                if within.exists {
                    options.form = Some(circle(args)?);
                } else {
                    // The radius and the unit are not checked then.
                    args.several(2)?;
                }
            }
        }
        options.take_all(args, within, command)?;
        options.check_store(command)?;
        if command.is_search() {
            options.check_shape(args.all()[0])?;
        }
        options.check_any()?;
        Ok(options)
    }

    fn take_all(
        &mut self,
        args: &mut Args<'a>,
        within: Within<'_>,
        command: Command,
    ) -> CommandResult {
        while !args.is_empty() {
            let taken = self.take_common(args)?
                || (command.is_search() && self.take_of_search(args, within)?)
                || self.take_store(args, command)?;
            if !taken {
                return Err(CommandError::SYNTAX);
            }
        }
        Ok(())
    }

    /// Takes an option that all commands have.
    fn take_common(&mut self, args: &mut Args<'a>) -> CommandResult<bool> {
        if args.flag("WITHDIST") {
            self.with_distance = true;
        } else if args.flag("WITHHASH") {
            self.with_hash = true;
        } else if args.flag("WITHCOORD") {
            self.with_point = true;
        } else if args.flag("ANY") {
            self.any = true;
        } else if args.flag("ASC") {
            self.order = Order::NearestFirst;
        } else if args.flag("DESC") {
            self.order = Order::FarthestFirst;
        } else if args.remaining() > 1 && args.flag("COUNT") {
            let count = args.int()?;
            self.count = usize::try_from(count)
                .ok()
                .filter(|count| *count > 0)
                .ok_or_else(|| CommandError::reply("ERR COUNT must be > 0"))?;
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// Takes a centre or a form.
    fn take_of_search(&mut self, args: &mut Args<'a>, within: Within<'_>) -> CommandResult<bool> {
        let from_point = matches!(self.centre, Some(Centre::Given(_)));
        let from_member = self.centre.is_some() && !from_point;
        let (by_radius, by_box, by_polygon) = match self.form {
            Some((Form::Circle(_), _)) => (true, false, false),
            Some((Form::Box(..), _)) => (false, true, false),
            Some((Form::Polygon(_), _)) => (false, false, true),
            None => (false, false, false),
        };
        // A polygon excludes any other centre or form.
        let is_open = by_polygon || (self.centre.is_none() && self.form.is_none());
        if args.remaining() > 2 && is_open && within.knows_polygons && args.flag("BYPOLYGON") {
            let polygon = polygon(args)?;
            self.centre = Some(Centre::Given(polygon.centre()));
            self.form = Some((Form::Polygon(Arc::new(polygon)), 1.0));
        } else if by_polygon {
            return Ok(false);
        } else if args.remaining() > 1 && !from_point && args.flag("FROMMEMBER") {
            self.centre = Some(within.centre(args.bytes()?)?);
        } else if args.remaining() > 2 && !from_member && args.flag("FROMLONLAT") {
            self.centre = Some(Centre::Given(point(args)?));
        } else if args.remaining() > 2 && !by_box && args.flag("BYRADIUS") {
            self.form = Some(circle(args)?);
        } else if args.remaining() > 3 && !by_radius && args.flag("BYBOX") {
            self.form = Some(rectangle(args)?);
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// Takes an option that says where or how to store the result.
    fn take_store(&mut self, args: &mut Args<'a>, command: Command) -> CommandResult<bool> {
        let radius =
            matches!(command, Command::Radius | Command::RadiusByMember) && args.remaining() > 1;
        if radius && args.flag("STORE") {
            let key = args.bytes()?;
            self.store = Some(Store {
                key,
                distances: false,
            });
        } else if radius && args.flag("STOREDIST") {
            let key = args.bytes()?;
            self.store = Some(Store {
                key,
                distances: true,
            });
        } else if let Some(store) = &mut self.store
            && command == Command::SearchStore
            && args.flag("STOREDIST")
        {
            store.distances = true;
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    fn check_store(&self, command: Command) -> CommandResult {
        if self.store.is_none() || !(self.with_distance || self.with_hash || self.with_point) {
            return Ok(());
        }
        let what = match command {
            Command::SearchStore => "GEOSEARCHSTORE",
            _ => "STORE option in GEORADIUS",
        };
        Err(CommandError::reply(format!(
            "ERR {what} is not compatible with WITHDIST, WITHHASH and WITHCOORD options"
        )))
    }

    /// Refuses a search without a centre or a form. `name` is the command's name as it was sent.
    fn check_shape(&self, name: &[u8]) -> CommandResult {
        let words: &[u8] = match (self.centre, &self.form) {
            (None, _) => b"FROMMEMBER or FROMLONLAT",
            (_, None) => b"BYRADIUS and BYBOX",
            _ => return Ok(()),
        };
        Err(CommandError::quoting([
            b"ERR exactly one of ",
            words,
            b" can be specified for ",
            name,
        ]))
    }

    fn check_any(&self) -> CommandResult {
        if self.any && self.count == 0 {
            return Err(CommandError::reply(
                "ERR the ANY argument requires COUNT argument",
            ));
        }
        Ok(())
    }

    /// The number of matches at which the search stops. `None`: it checks all candidates.
    pub(super) fn enough(&self) -> Option<usize> {
        self.any.then_some(self.count)
    }

    /// The shape to search. `None` if the key does not exist.
    pub(super) fn shape(&self) -> Option<Shape> {
        let centre = match self.centre? {
            Centre::Place(point) | Centre::Given(point) => point,
            Centre::Nowhere => return None,
        };
        let (form, unit_m) = self.form.clone()?;
        Some(Shape {
            centre,
            form,
            unit_m,
        })
    }
}
