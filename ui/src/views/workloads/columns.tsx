// The columns that name a workload.

import { Link } from '../../components/Link';
import type { Column } from '../../components/Table';
import { placeOf } from '../changes/ChangeList';
import type { Workload } from './list';
import { subjectLink } from './subject';

export const NAME: Column<Workload> = {
  title: 'Workload',
  minWidth: 130,
  value: ({ name }) => name,
  render: (row) => <Link to={subjectLink(row)}>{row.name}</Link>,
};

export const PLACE: Column<Workload> = { title: 'Namespace', minWidth: 140, value: placeOf };
