//! The PostgreSQL types that values are sent as, and their mapping from Arrow types.

use arrow_schema::{DataType, Field};
use postgres_types::{Kind, Type};

/// The field metadata key for a PostgreSQL type that Arrow cannot express (`oid`, `name`, `"char"`).
pub const TYPE_KEY: &str = "postgres.type";

/// What the catalog says about a scalar type.
pub struct TypeInfo {
    pub scalar: Type,
    pub array: Type,
    pub sql_name: &'static str,
    /// Bytes of a value, or -1 if they vary.
    pub size: i16,
    /// `pg_type.typcategory`.
    pub category: &'static str,
}

macro_rules! types {
    ($($scalar:ident $array:ident $sql_name:literal $size:literal $category:literal;)*) => {
        /// The supported scalar types.
        pub static TYPES: &[TypeInfo] = &[$(TypeInfo {
            scalar: Type::$scalar, array: Type::$array, sql_name: $sql_name, size: $size, category: $category,
        }),*];
    };
}

types! {
    BOOL BOOL_ARRAY "boolean" 1 "B";
    BYTEA BYTEA_ARRAY "bytea" -1 "U";
    CHAR CHAR_ARRAY "\"char\"" 1 "Z";
    NAME NAME_ARRAY "name" 64 "S";
    INT8 INT8_ARRAY "bigint" 8 "N";
    INT2 INT2_ARRAY "smallint" 2 "N";
    INT4 INT4_ARRAY "integer" 4 "N";
    TEXT TEXT_ARRAY "text" -1 "S";
    OID OID_ARRAY "oid" 4 "N";
    JSON JSON_ARRAY "json" -1 "U";
    FLOAT4 FLOAT4_ARRAY "real" 4 "N";
    FLOAT8 FLOAT8_ARRAY "double precision" 8 "N";
    BPCHAR BPCHAR_ARRAY "character" -1 "S";
    VARCHAR VARCHAR_ARRAY "character varying" -1 "S";
    DATE DATE_ARRAY "date" 4 "D";
    TIME TIME_ARRAY "time without time zone" 8 "D";
    TIMESTAMP TIMESTAMP_ARRAY "timestamp without time zone" 8 "D";
    TIMESTAMPTZ TIMESTAMPTZ_ARRAY "timestamp with time zone" 8 "D";
    INTERVAL INTERVAL_ARRAY "interval" 16 "T";
    NUMERIC NUMERIC_ARRAY "numeric" -1 "N";
    UUID UUID_ARRAY "uuid" 16 "U";
    JSONB JSONB_ARRAY "jsonb" -1 "U";
}

fn info(scalar: &Type) -> Option<&'static TypeInfo> {
    TYPES.iter().find(|info| info.scalar == *scalar)
}

/// The element type of an array type.
pub fn element(ty: &Type) -> Option<&Type> {
    if let Kind::Array(element) = ty.kind() { Some(element) } else { None }
}

/// The array type of a scalar type.
pub fn array_of(scalar: &Type) -> Type {
    info(scalar).map_or(Type::TEXT_ARRAY, |info| info.array.clone())
}

/// Bytes of a value, or -1 if they vary.
pub fn size(ty: &Type) -> i16 {
    info(ty).map_or(-1, |info| info.size)
}

/// The name that `format_type` returns.
pub fn sql_name(ty: &Type) -> String {
    match element(ty) {
        Some(element) => format!("{}[]", sql_name(element)),
        None => info(ty).map_or(ty.name(), |info| info.sql_name).to_owned(),
    }
}

/// The supported type with this OID.
pub fn from_oid(oid: u32) -> Option<Type> {
    Type::from_oid(oid).filter(|ty| info(element(ty).unwrap_or(ty)).is_some())
}

/// The supported type with this name in SQL or in `pg_type`. A length or precision is ignored, except that of `float`.
pub fn from_name(name: &str) -> Option<Type> {
    let name = name.trim().to_ascii_lowercase();
    let name = name.trim_start_matches("pg_catalog.");
    if let Some(scalar) = name.strip_suffix("[]") {
        return from_name(scalar).filter(|ty| element(ty).is_none()).as_ref().map(array_of);
    }
    let (head, rest) = name.split_once('(').unwrap_or((name, ")"));
    let (modifier, tail) = rest.split_once(')')?;
    let name = format!("{}{tail}", head.trim_end());
    let name = match name.as_str() {
        "int" => "int4",
        "float" if modifier.parse().is_ok_and(|bits: u8| bits <= 24) => "float4",
        "double" | "float" => "float8",
        "string" => "text",
        "char" => "bpchar",
        "char varying" => "varchar",
        "decimal" => "numeric",
        other => other,
    };
    TYPES
        .iter()
        .find(|info| info.scalar.name() == name || info.sql_name == name)
        .map(|info| info.scalar.clone())
}

/// The type that a field is sent as.
pub fn of_field(field: &Field) -> Type {
    let named =
        field.metadata().get(TYPE_KEY).and_then(|name| TYPES.iter().find(|info| info.scalar.name() == name));
    named.map_or_else(|| of_data_type(field.data_type()), |info| info.scalar.clone())
}

/// The type that an Arrow type is sent as. Nested types other than flat lists are `jsonb`.
pub fn of_data_type(data_type: &DataType) -> Type {
    use DataType as D;
    match data_type {
        D::Boolean => Type::BOOL,
        D::Int8 | D::UInt8 | D::Int16 => Type::INT2,
        D::UInt16 | D::Int32 => Type::INT4,
        D::UInt32 | D::Int64 | D::UInt64 => Type::INT8,
        D::Float16 | D::Float32 => Type::FLOAT4,
        D::Float64 => Type::FLOAT8,
        D::Decimal32(..) | D::Decimal64(..) | D::Decimal128(..) | D::Decimal256(..) => Type::NUMERIC,
        D::Date32 | D::Date64 => Type::DATE,
        D::Time32(_) | D::Time64(_) => Type::TIME,
        D::Timestamp(_, None) => Type::TIMESTAMP,
        D::Timestamp(_, Some(_)) => Type::TIMESTAMPTZ,
        D::Interval(_) | D::Duration(_) => Type::INTERVAL,
        D::Binary | D::LargeBinary | D::BinaryView | D::FixedSizeBinary(_) => Type::BYTEA,
        D::Dictionary(_, value) => of_data_type(value),
        D::RunEndEncoded(_, values) => of_data_type(values.data_type()),
        D::List(item) | D::LargeList(item) | D::FixedSizeList(item, _) => match of_field(item) {
            item if item == Type::JSONB || element(&item).is_some() => Type::JSONB,
            item => array_of(&item),
        },
        D::Map(..) | D::Struct(_) | D::Union(..) => Type::JSONB,
        _ => Type::TEXT,
    }
}
