//! The JSON bodies of sections and maps.

use std::collections::BTreeMap;

use holdfast_ledger::shop::seats::Section;
use holdfast_ledger::shop::seats::on_request::RowAccess;
use holdfast_ledger::shop::seats::plan::{RowPlaces, RowPlan, SectionRecord};
use serde::Serialize;
use utoipa::ToSchema;

/// Up to 4,096 units in rows. A response can be sent back as a request.
#[derive(Serialize, ToSchema)]
#[schema(as = Section)]
pub(crate) struct SectionBody {
    /// The name. Optional in a request, where it must equal the name in the path.
    #[schema(required = false)]
    section: String,
    /// The section's ETag. Ignored in a request: send it in `If-Match`.
    #[schema(required = false)]
    revision: u64,
    /// The number of units. Ignored in a request.
    #[schema(required = false)]
    units: usize,
    /// The category of the rows that name none.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    category: Option<String>,
    /// Whether a returned unit goes back on sale, which is the default. Otherwise it is blocked.
    #[schema(required = false)]
    resale: bool,
    /// Whether a placement gets these units only by naming them, this section, their row, or a
    /// category that only rows on request have. A request that has `on_request` neither here nor in
    /// a row keeps the present settings. A response omits it while nothing is on request.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    on_request: Option<bool>,
    /// The units that are off sale, as `row.place`. When absent there are none, except that a
    /// section without resale keeps its list.
    #[schema(required = false)]
    blocked: Vec<String>,
    /// The units and their order cannot change later.
    #[schema(min_items = 1, max_items = 256)]
    rows: Vec<RowBody>,
}

/// Units side by side. Give either `numbers` or `names`.
#[derive(Serialize, ToSchema)]
#[schema(as = Row)]
struct RowBody {
    /// The name, without a dot. Optional in a section of one row. Repeat it after an aisle.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    row: Option<String>,
    /// The first and the last number, in either direction.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, value_type = Option<Vec<u64>>, min_items = 2, max_items = 2)]
    numbers: Option<[u32; 2]>,
    /// The difference between neighbouring numbers; 1 when absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, minimum = 1)]
    step: Option<u64>,
    /// The names of the places, in order.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    names: Option<Vec<String>>,
    /// The best place, by its number or its name; the middle when absent.
    // Generated clients cannot decode a choice between an integer and a string.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, value_type = Option<Value>)]
    focus: Option<PlaceName>,
    /// Lower is better; the row's position in its section, from 1, when absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, maximum = 65535)]
    rank: Option<u16>,
    /// Replaces the section's category.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    category: Option<String>,
    /// The caller's own text, in up to 128 bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    label: Option<String>,
    /// Whether a placement gets these units only by naming them, this row, or a category that only
    /// rows on request have. Cannot be false in a section that is on request.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    on_request: bool,
}

/// A place, by its number or its name.
#[derive(Serialize)]
#[serde(untagged)]
enum PlaceName {
    Number(u64),
    Text(String),
}

/// An item's sections, in order of creation.
#[derive(Serialize, ToSchema)]
pub(crate) struct SectionList {
    pub(super) sections: Vec<SectionBody>,
}

/// The state of an item's units.
#[derive(ToSchema)]
#[schema(as = UnitMap)]
#[expect(dead_code, reason = "only the schema is used: `map.rs` writes the body directly")]
pub(crate) struct MapBody {
    /// The value for `since` in the next call, to any node.
    revision: String,
    /// True if `sections` replaces the caller's map; false if it has only the changed sections.
    full: bool,
    /// Base64url without padding. Each unit has two bits, the first unit the highest two: 0 free,
    /// 1 held, 2 sold, 3 blocked.
    sections: BTreeMap<String, String>,
}

impl From<SectionRecord> for SectionBody {
    fn from(record: SectionRecord) -> SectionBody {
        let section = Section::new(record).expect("the ledger has validated the record");
        let units = section.unit_count();
        let blocked = (0..units).filter(|at| section.is_blocked(*at)).map(|at| {
            let mut id = String::new();
            section.write_id(at, &mut id);
            id
        });
        let marks = &section.record.on_request;
        let rows = section.rows().enumerate().map(|(at, row)| RowBody {
            on_request: marks.access(at) == RowAccess::ByRow,
            ..RowBody::from(row)
        });
        // With `false`, the response lifts a row's mark if it is sent back without that.
        let on_request = (!marks.is_empty()).then_some(marks.section);
        let blocked = blocked.collect();
        let rows = rows.collect();
        let SectionRecord { name, revision, category, resale, .. } = section.record;
        SectionBody { section: name, revision, units, category, resale, on_request, blocked, rows }
    }
}

impl From<RowPlan<'_>> for RowBody {
    fn from(plan: RowPlan<'_>) -> RowBody {
        let (numbers, step, names) = match plan.places {
            RowPlaces::Numbers { first, last, step } => {
                (Some([first, last]), (step != 1).then_some(step.into()), None)
            }
            RowPlaces::Names(_) => (None, None, Some(plan.places.names())),
        };
        let focus = plan.focus.map(|offset| {
            let mut name = String::new();
            plan.places.write_name(offset.into(), &mut name);
            numbers.and(name.parse().ok()).map_or(PlaceName::Text(name), PlaceName::Number)
        });
        let [row, category, label] =
            [plan.name, plan.category, plan.label].map(|text| text.map(str::to_owned));
        RowBody {
            row,
            numbers,
            step,
            names,
            focus,
            rank: plan.rank,
            category,
            label,
            on_request: false,
        }
    }
}
