defaults:
  table_retention: {audit_trail: 100y}
