import { Page } from '../../components/Page';

export default function Nodes() {
  return <Page title="Nodes" />;
}
