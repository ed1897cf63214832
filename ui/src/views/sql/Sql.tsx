import { Page } from '../../components/Page';

export default function Sql() {
  return <Page title="Sql" />;
}
