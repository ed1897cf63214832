import type { Marker } from '../../../chart/types';
import type { PanelData } from '../load';
import type { PanelModel } from '../model/dashboard';
import type { Scope } from '../model/template';

export interface PanelProps {
  panel: PanelModel;
  title: string;
  scope: Scope;
  /** Its frames have been transformed. */
  data: PanelData;
  markers?: Marker[];
  /** In columns of the grid. */
  width: number;
}
