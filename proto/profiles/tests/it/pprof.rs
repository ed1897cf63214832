//! pprof files, alone and in requests.

use std::io::Write;

use prost::Message;
use sextant_model::Labels;
use sextant_profiles::{
    Error, Limits, Profile, pprof, push,
    wire::{
        pprof::{self as wire, Function, Label, Line, Location, Mapping, Sample, ValueType},
        push::PushRequest,
    },
};

use crate::{BYTES_MAX, lines};

const STRINGS: &str =
    ",cpu,nanoseconds,main,inlined,main.go,/lib/libc.so.6,route,/cart,span_id,00000000000000ff,bytes";

/// Has an inlined call, addresses without symbols, and labels of each kind.
pub fn message() -> wire::Profile {
    let cpu = ValueType { r#type: 1, unit: 2 };
    let function = |id, name| Function { id, name, filename: 5, ..Default::default() };
    let line = |function_id, line| Line { function_id, line };
    let text = |key, str| Label { key, str, ..Default::default() };
    wire::Profile {
        string_table: STRINGS.split(',').map(Into::into).collect(),
        sample_type: vec![cpu],
        period_type: Some(cpu),
        period: 10,
        time_nanos: 77,
        function: vec![function(7, 3), function(900, 4)],
        mapping: vec![Mapping {
            id: 1,
            memory_start: 0x7000,
            file_offset: 0x100,
            filename: 6,
            ..Default::default()
        }],
        location: vec![
            Location { id: 5, line: vec![line(900, 20), line(7, 10)], ..Default::default() },
            Location { id: 2, mapping_id: 1, address: 0x7042, ..Default::default() },
            Location { id: 3, address: 0xbeef, ..Default::default() },
        ],
        sample: vec![
            Sample { location_id: vec![3, 2, 5], value: vec![30], label: vec![] },
            Sample {
                location_id: vec![5],
                value: vec![40],
                label: vec![text(7, 8), text(9, 10), Label { key: 11, num: 64, ..Default::default() }],
            },
            Sample { location_id: vec![], value: vec![1], label: vec![] },
        ],
        ..Default::default()
    }
}

fn decode(message: &wire::Profile) -> Result<Profile, Error> {
    pprof::decode(&message.encode_to_vec(), &Limits::new(BYTES_MAX))
}

#[test]
fn frames_and_labels_are_resolved() {
    let profile = decode(&message()).unwrap();
    assert_eq!(lines(&profile), ["main;inlined;libc.so.6+0x142;0xbeef [30]", "main;inlined [40]", " [1]"]);
    assert_eq!(profile.type_id(&profile.sample_types[0]), "process_cpu:cpu:nanoseconds:cpu:nanoseconds");
    let sample = &profile.samples[1];
    assert_eq!(sample.labels, Labels::from_pairs([("route", "/cart")]).unwrap());
    assert_eq!(sample.span_id, Some(0xff_u64.to_be_bytes()));
    let leaf = &profile.frames[sample.stack[1] as usize];
    assert_eq!((&*leaf.file, leaf.line), ("main.go", 20));
}

#[test]
fn what_is_written_reads_the_same() {
    let mut profile = decode(&message()).unwrap();
    profile.samples[0].trace_id = Some([7; 16]);
    assert_eq!(pprof::decode(&pprof::encode(&profile), &Limits::new(BYTES_MAX)).unwrap(), profile);
    (profile.name, profile.id) = ("own".into(), "1".into());
    profile.labels = Labels::from_pairs([("service_name", "shop"), ("a.b", "c")]).unwrap();
    let profiles = [profile.clone(), profile];
    let protobuf = push::encode(&profiles);
    let json = serde_json::to_vec(&PushRequest::decode(&*protobuf).unwrap()).unwrap();
    for (request, is_json) in [(protobuf, false), (json, true)] {
        assert_eq!(push::decode(request.into(), is_json, &Limits::new(BYTES_MAX)).unwrap(), profiles);
    }
}

#[test]
fn an_error_names_what_is_wrong() {
    let cases: [(fn(&mut wire::Profile), &str); 7] = [
        (|p| p.sample[0].location_id.push(99), "location 99 is missing"),
        (|p| p.location[0].line[0].function_id = 99, "function 99 is missing"),
        (|p| p.function[0].name = -1, "string -1 is missing"),
        (|p| p.sample[0].value.push(1), "2 values for 1 sample types"),
        (|p| p.location[1].id = 5, "two locations have the id 5"),
        (|p| p.sample_type.clear(), "no sample types"),
        (|p| p.sample[1].label = vec![p.sample[1].label[0]; 300], "labels exceed the limit of 256"),
    ];
    for (spoil, expected) in cases {
        let mut message = message();
        spoil(&mut message);
        let error = decode(&message).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_small_file_cannot_expand_without_end() {
    let mut deep = message();
    deep.location[0].line = vec![Line { function_id: 7, line: 1 }; 3000];
    let profile = decode(&deep).unwrap();
    let stack = &profile.samples[0].stack;
    let name = |index: usize| &*profile.frames[stack[index] as usize].function;
    assert_eq!((stack.len(), name(0), name(2047)), (2048, "[truncated]", "0xbeef"));

    deep.sample_type = vec![deep.sample_type[0]; 32];
    deep.sample = vec![Sample { location_id: vec![5], value: vec![1; 32], label: vec![] }; 600];
    assert!(matches!(decode(&deep), Err(Error::TooLarge(reason)) if reason.contains("frames")));

    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(&[0; 100_000]).unwrap();
    let error = pprof::decode(&gzip.finish().unwrap(), &Limits::new(99_999)).unwrap_err();
    assert!(matches!(error, Error::TooLarge(reason) if reason.contains("max_request_bytes (99999)")));
    let refused = pprof::decode(&message().encode_to_vec(), &Limits::reserving(BYTES_MAX, &|_| false));
    assert!(matches!(refused, Err(Error::TooLarge(_))));
}

#[test]
fn a_profile_beyond_a_limit_of_its_own_costs_no_other() {
    let good = decode(&message()).unwrap();
    let names = Vec::from_iter((0..300).map(|n| format!("l{n}")));
    let (mut wide, mut many) = (good.clone(), good.clone());
    wide.labels = Labels::from_pairs(names.iter().map(|name| (name.as_str(), "v"))).unwrap();
    many.sample_types = vec![good.sample_types[0].clone(); 33];
    let request = push::encode(&[good.clone(), wide, many, good]);
    let batch = push::decode_batch(request.clone().into(), false, &Limits::new(BYTES_MAX)).unwrap();
    assert_eq!((batch.profiles.len(), batch.rejected), (2, 2));
    assert!(matches!(push::decode_batch(request.into(), false, &Limits::new(10)), Err(Error::TooLarge(_))));
}
