//! The fuzz function of the table's parser.

use crate::{Filter, Kind, Selection, Source, Split, View, Window, listed, queries::SECOND, table::parse};

/// Checks that each row that is accepted gives valid queries.
#[doc(hidden)]
pub fn fuzz_sources(bytes: &[u8]) {
    for mut row in
        parse(&String::from_utf8_lossy(bytes)).unwrap_or_default().into_iter().flat_map(Source::forms)
    {
        row.has_stated_probes = true;
        let selection =
            Selection { by: listed(row.labels()), alternatives: row.places("\"a|\"", Some("\"b\"")) };
        let mut queries = vec![row.increases(&selection, 60 * SECOND, true)];
        if matches!(row.side, Kind::Service | Kind::Client) {
            let mut view = View::new(Window::Exact { seconds: 60, delay_seconds: 15 });
            queries.extend(row.buckets(&view));
            view.split = if row.side == Kind::Client { Split::Caller } else { Split::Route };
            view.filter = Filter { cluster: Some("\"a"), namespace: Some("b\\"), services: &[] };
            queries.push(row.counts(&view));
        }
        for query in queries {
            assert!(sextant_promql::parse_expr(&query).is_ok(), "{query}");
        }
    }
}
