//! Notification templates: comparisons with `amtool`, chat markup, and bad templates.

mod amtool;
mod chat;
mod errors;
mod links;

use sextant_alert::{Alert, Notification};
use sextant_alert_templates::{Data, Format, Templates};
use sextant_model::Labels;
use sextant_template::TemplateError;

fn alert(labels: &[(&str, &str)], annotations: &[(&str, &str)]) -> Alert {
    Alert {
        labels: Labels::from_pairs(labels.iter().copied()).unwrap(),
        annotations: annotations.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect(),
        starts_at: 1_720_000_000_120,
        ends_at: None,
        generator_url: "http://prometheus:9090/graph?g0.expr=up_x+%3D%3D+0&g0.tab=1".to_owned(),
    }
}

fn notification(alerts: Vec<Alert>) -> Notification {
    Notification {
        receiver: "team a.b".to_owned(),
        group_labels: alerts[0].labels.filter(|name| name == "alertname"),
        reason: "first notification".to_owned(),
        external_url: "http://sextant:9009/alertmanager".to_owned(),
        alerts,
        ..Notification::default()
    }
}

/// Renders a template in which `$v` is an annotation with this value.
fn render(template: &str, value: &str, format: Format) -> Result<String, TemplateError> {
    let notification = notification(vec![alert(&[("alertname", "Down")], &[("v", value)])]);
    let template = format!("{{{{ $v := .CommonAnnotations.v }}}}{template}");
    Templates::default().renderer(&Data::new(&notification)).render(&template, format)
}
