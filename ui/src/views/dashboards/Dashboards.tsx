import { Page } from '../../components/Page';

export default function Dashboards() {
  return <Page title="Dashboards" />;
}
