import { Page } from '../../components/Page';

export default function Workloads() {
  return <Page title="Workloads" />;
}
