import type { ComponentChildren } from 'preact'
import { Acls, Connections, Quotas, Users } from './access'
import {
  api,
  get,
  type BackupStatus,
  type Cluster,
  type Gaps,
  type List,
  type Session,
} from './api'
import { Balancing } from './balance'
import { BrokerPage, Brokers, Overview } from './cluster'
import { ConnectorPage, Connectors } from './connectors'
import { GroupPage, Groups } from './groups'
import { Events } from './history'
import { Backups } from './backups'
import { Locks } from './locks'
import { MirrorPage, Mirrors } from './mirrors'
import { rememberConsoles } from './outage'
import { Schemas, SubjectPage } from './schemas'
import { TopicPage, Topics } from './topics'
import { Transactions } from './transactions'

export type Page = {
  path: string // The first segment of the URL's path.
  title: string
  section: 'Data' | 'Cluster' | 'Security'
  icon: string // SVG path data on a 16×16 grid, drawn as a stroke.
  // isInUse is set for an optional feature. It reports whether the feature is on or has any entries.
  isInUse?: (signal: AbortSignal) => Promise<boolean>
  render: (name?: string, tab?: string) => ComponentChildren // Receives the further path segments.
}

const isEnabled = (url: string) => async (signal: AbortSignal) =>
  !(await get<{ disabledReason?: string }>(url, signal)).disabledReason

const hasItems = (path: string) => async (signal: AbortSignal) => {
  const list = await get<List<unknown> & Gaps>(`${api(path)}?limit=1`, signal)
  return list.total > 0 || !!list.incomplete
}

// pages lists the console's pages in navigation order.
const pages: Page[] = [
  {
    path: 'topics',
    title: 'Topics',
    section: 'Data',
    icon: 'M2 3.5h12M2 8h12M2 12.5h8',
    render: (name, tab) => (name ? <TopicPage topic={name} tab={tab} /> : <Topics />),
  },
  {
    path: 'groups',
    title: 'Groups',
    section: 'Data',
    icon: 'M6 2.5a2.5 2.5 0 100 5 2.5 2.5 0 000-5M1.5 14a4.5 4.5 0 019 0M11 3a2.5 2.5 0 010 4.5M12.5 10a4.5 4.5 0 012 4',
    render: name => (name === undefined ? <Groups /> : <GroupPage group={name} />),
  },
  {
    path: 'schemas',
    title: 'Schemas',
    section: 'Data',
    icon: 'M6 2H5a1.5 1.5 0 00-1.5 1.5v3L2 8l1.5 1.5v3A1.5 1.5 0 005 14h1M10 2h1a1.5 1.5 0 011.5 1.5v3L14 8l-1.5 1.5v3A1.5 1.5 0 0111 14h-1',
    isInUse: isEnabled(`${api('schemas')}?details=false&limit=1`),
    render: name => (name ? <SubjectPage subject={name} /> : <Schemas />),
  },
  {
    path: 'transactions',
    title: 'Transactions',
    section: 'Data',
    icon: 'M8 1.5a6.5 6.5 0 100 13 6.5 6.5 0 000-13M5 8l2 2 4-4',
    render: () => <Transactions />,
  },
  {
    path: 'connectors',
    title: 'Connectors',
    section: 'Data',
    icon: 'M5.5 1.5v3M10.5 1.5v3M3.5 4.5h9v2.5a4.5 4.5 0 01-9 0zM8 11.5v3',
    // A request to a slow worker would delay the checks of the other pages.
    isInUse: async signal => !!(await get<Session>(api('session'), signal)).hasConnect,
    render: name => (name === undefined ? <Connectors /> : <ConnectorPage name={name} />),
  },
  {
    path: 'mirrors',
    title: 'Mirrors',
    section: 'Data',
    icon: 'M5.5 5.5h8.5v8.5h-8.5zM2 10.5v-8.5h8.5',
    isInUse: hasItems('mirrors'),
    render: name => (name ? <MirrorPage name={name} /> : <Mirrors />),
  },
  {
    path: 'backups',
    title: 'Backups',
    section: 'Data',
    icon: 'M1.5 2.5h13v3h-13zM2.5 5.5v8h11v-8M6 8.5h4',
    isInUse: async signal => (await get<BackupStatus>(api('backups'), signal)).scheduled,
    render: () => <Backups />,
  },
  {
    path: 'locks',
    title: 'Locks',
    section: 'Data',
    icon: 'M3 7h10v7H3zM5 7V5a3 3 0 016 0v2',
    isInUse: hasItems('locks'),
    render: () => <Locks />,
  },

  {
    path: '',
    title: 'Overview',
    section: 'Cluster',
    icon: 'M2 2h5v5H2zM9 2h5v5H9zM2 9h5v5H2zM9 9h5v5H9z',
    render: () => <Overview />,
  },
  {
    path: 'brokers',
    title: 'Brokers',
    section: 'Cluster',
    icon: 'M2 2.5h12v4.5H2zM2 9h12v4.5H2zM4.5 4.8h.1M4.5 11.3h.1',
    render: (name, tab) => (name ? <BrokerPage broker={name} tab={tab} /> : <Brokers />),
  },
  {
    path: 'events',
    title: 'Events',
    section: 'Cluster',
    icon: 'M8 1.5a6.5 6.5 0 100 13 6.5 6.5 0 000-13M8 4.5V8l2.5 1.5',
    render: () => <Events />,
  },
  {
    path: 'connections',
    title: 'Connections',
    section: 'Cluster',
    icon: 'M2 5h11l-3-3M14 11H3l3 3',
    render: () => <Connections />,
  },
  {
    path: 'balancing',
    title: 'Balancing',
    section: 'Cluster',
    icon: 'M8 2v12M5 14h6M2.5 4h11M3.5 4l-2 5h4zM12.5 4l-2 5h4z',
    isInUse: async signal => {
      const cluster = await get<Cluster>(api('cluster'), signal)
      rememberConsoles(cluster) // Every page makes this request when it loads.
      return cluster.brokers.length > 1
    },
    render: () => <Balancing />,
  },

  {
    path: 'users',
    title: 'Users',
    section: 'Security',
    icon: 'M8 2a3 3 0 100 6 3 3 0 000-6M2.5 14.5a5.5 4.5 0 0111 0',
    isInUse: hasItems('users'),
    render: () => <Users />,
  },
  {
    path: 'acls',
    title: 'ACLs',
    section: 'Security',
    icon: 'M8 1.5l5.5 2v4c0 3.5-2.5 6-5.5 7-3-1-5.5-3.5-5.5-7v-4zM5.5 8l2 2 3-4',
    isInUse: isEnabled(`${api('acls')}?limit=1`),
    render: () => <Acls />,
  },
  {
    path: 'quotas',
    title: 'Quotas',
    section: 'Security',
    icon: 'M3 13a6.5 6.5 0 1110 0M8 9l3-4',
    isInUse: hasItems('quotas'),
    render: () => <Quotas />,
  },
]

// presentPages omits the pages of the features that the cluster lacks.
export const presentPages = (session?: Session): Page[] =>
  pages.filter(p => !session?.absent?.includes(p.path))

export const homePage = pages.find(p => p.path === '')!
