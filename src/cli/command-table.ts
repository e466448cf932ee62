import type { Command } from '@commander-js/extra-typings'
import type { ActionWrapper } from '../client/options.ts'

/** A command's entry in the help, available without loading the command. */
export interface CommandEntry {
  name: string
  /** The arguments shown after the name in the list of commands. A test checks that they match the command's definition. */
  usage: string
  summary: string
  load: () => Promise<{ register: (command: Command, wrap: ActionWrapper) => void }>
}

/** All top-level commands, grouped and ordered as in `p2p help --all`. */
export const COMMANDS: Readonly<Record<string, readonly CommandEntry[]>> = {
  'Get started:': [
    {
      name: 'local',
      usage: '',
      summary: 'Run a test cluster of three nodes on this machine',
      load: () => import('./commands/develop/local.ts'),
    },
    {
      name: 'setup',
      usage: '[options] <machines...>',
      summary: 'Turn empty servers into a cluster, over SSH',
      load: () => import('./commands/machines/setup.ts'),
    },
    {
      name: 'login',
      usage: '[options] [url]',
      summary: 'Sign in to a cluster',
      load: () => import('./commands/access/login.ts'),
    },
    {
      name: 'logout',
      usage: '[options]',
      summary: 'Sign out and revoke the access token',
      load: () => import('./commands/access/logout.ts'),
    },
    {
      name: 'init',
      usage: '[options] [name]',
      summary: 'Write a p2p.yaml for an app (--from .), or create a new service',
      load: () => import('./commands/deploy/init.ts'),
    },
  ],
  'Deploy applications:': [
    {
      name: 'deploy',
      usage: '[options] [folder]',
      summary: 'Deploy a p2p.yaml, a Compose file, a folder or an image',
      load: () => import('./commands/deploy/deploy.ts'),
    },
    {
      name: 'plan',
      usage: '[options] [target]',
      summary: 'Preview the changes that a deploy would make',
      load: () => import('./commands/deploy/plan.ts'),
    },
    {
      name: 'try',
      usage: '[options] [folder]',
      summary: 'Rehearse a project with its test, in a preview that is then deleted',
      load: () => import('./commands/deploy/try.ts'),
    },
    {
      name: 'migrate',
      usage: '[options] <project>',
      summary: 'Run the release commands that restored data lacks',
      load: () => import('./commands/deploy/migrate.ts'),
    },
    {
      name: 'outdated',
      usage: '[options] [projects...]',
      summary: 'List images, runtimes and databases with a newer build',
      load: () => import('./commands/deploy/outdated.ts'),
    },
    {
      name: 'update',
      usage: '[options] [projects...]',
      summary: 'Give projects the newer builds, from their running code',
      load: () => import('./commands/deploy/update.ts'),
    },
    {
      name: 'rollback',
      usage: '[options] <service> [generation]',
      summary: 'Roll back a project or service to an earlier version',
      load: () => import('./commands/deploy/rollback.ts'),
    },
    {
      name: 'undo',
      usage: '[options] <project> [revision]',
      summary: "Undo one change of a project's code, variables or secrets",
      load: () => import('./commands/deploy/undo.ts'),
    },
    {
      name: 'history',
      usage: '[options] <service>',
      summary: 'Show the history of a service, or the revisions of a project',
      load: () => import('./commands/deploy/history.ts'),
    },
    {
      name: 'secrets',
      usage: '',
      summary: 'Manage secrets, such as passwords and API keys',
      load: () => import('./commands/deploy/secrets.ts'),
    },
    {
      name: 'env',
      usage: '',
      summary: 'Show or change the variables of a project or a service',
      load: () => import('./commands/deploy/env.ts'),
    },
    {
      name: 'export',
      usage: '[options] <names...>',
      summary: 'Print a p2p.yaml for a project or for services',
      load: () => import('./commands/deploy/export.ts'),
    },
    {
      name: 'remove',
      usage: '[options] <service>',
      summary: 'Remove a project or service and its history',
      load: () => import('./commands/deploy/remove.ts'),
    },
  ],
  'Operate applications:': [
    {
      name: 'projects',
      usage: '[options]',
      summary: 'List the projects: applications of several services',
      load: () => import('./commands/deploy/projects.ts'),
    },
    {
      name: 'previews',
      usage: '[options]',
      summary: 'List, allow and remove previews: short-lived deployments of a project',
      load: () => import('./commands/pushes/previews.ts'),
    },
    {
      name: 'repos',
      usage: '',
      summary: 'Connect git repositories, so that a push deploys',
      load: () => import('./commands/pushes/repos.ts'),
    },
    {
      name: 'mcp',
      usage: '[options]',
      summary: 'Serve a coding agent over the Model Context Protocol',
      load: () => import('./commands/deploy/mcp.ts'),
    },
    {
      name: 'templates',
      usage: '[options]',
      summary: 'List the templates for new projects, or connect a catalogue',
      load: () => import('./commands/deploy/templates.ts'),
    },
    {
      name: 'services',
      usage: '[options] [name]',
      summary: 'List services, or show a service and its methods',
      load: () => import('./commands/services/services.ts'),
    },
    {
      name: 'start',
      usage: '[options] <service>',
      summary: 'Start a stopped project or service',
      load: () => import('./commands/deploy/start.ts'),
    },
    {
      name: 'stop',
      usage: '[options] <service>',
      summary: 'Stop a project or service',
      load: () => import('./commands/deploy/stop.ts'),
    },
    {
      name: 'restart',
      usage: '[options] <service>',
      summary: 'Restart a project or service, one instance at a time',
      load: () => import('./commands/deploy/restart.ts'),
    },
    {
      name: 'scale',
      usage: '[options] <service> <count>',
      summary: 'Set the number of instances of a service',
      load: () => import('./commands/deploy/scale.ts'),
    },
    {
      name: 'exec',
      usage: '[options] <service> [command...]',
      summary: "Run a command with a service's files, secrets and permissions",
      load: () => import('./commands/services/exec.ts'),
    },
    {
      name: 'db',
      usage: '',
      summary: "Open a database's client, import a dump, or change its password",
      load: () => import('./commands/databases/db.ts'),
    },
    {
      name: 'bucket',
      usage: '',
      summary: "Show or repair a bucket's copies",
      load: () => import('./commands/buckets/bucket.ts'),
    },
    {
      name: 'forward',
      usage: '[options] <target>',
      summary: "Reach a service's port from this machine",
      load: () => import('./commands/services/forward.ts'),
    },
    {
      name: 'jobs',
      usage: '[options]',
      summary: 'List scheduled and one-off jobs, or run a job now',
      load: () => import('./commands/deploy/jobs.ts'),
    },
    {
      name: 'operations',
      usage: '[options] [id]',
      summary: 'List, follow or cancel operations, such as deploys and drains',
      load: () => import('./commands/deploy/operations.ts'),
    },
  ],
  'Monitor:': [
    {
      name: 'status',
      usage: '[options]',
      summary: 'Show the health of the applications and the cluster',
      load: () => import('./commands/monitoring/status.ts'),
    },
    {
      name: 'why',
      usage: '[options] <name>',
      summary: 'Explain the state of a service, node or host and suggest a fix',
      load: () => import('./commands/monitoring/why.ts'),
    },
    {
      name: 'logs',
      usage: '[options] [service]',
      summary: 'Show, search or follow cluster logs',
      load: () => import('./commands/monitoring/logs.ts'),
    },
    {
      name: 'trace',
      usage: '[options] [id]',
      summary: 'Follow a request through its calls, or list failed and slow ones',
      load: () => import('./commands/monitoring/trace.ts'),
    },
    {
      name: 'events',
      usage: '[options]',
      summary: 'Show or follow cluster events',
      load: () => import('./commands/monitoring/events.ts'),
    },
    {
      name: 'alerts',
      usage: '',
      summary: 'List and silence alerts, and set their targets',
      load: () => import('./commands/monitoring/alerts.ts'),
    },
    {
      name: 'top',
      usage: '[options]',
      summary: 'Show live resource usage of nodes and services',
      load: () => import('./commands/monitoring/top.ts'),
    },
    {
      name: 'metrics',
      usage: '[options] [node]',
      summary: 'Graph the metrics of a node, service or host',
      load: () => import('./commands/monitoring/metrics.ts'),
    },
  ],
  'Route traffic:': [
    {
      name: 'hosts',
      usage: '[options]',
      summary: 'Manage hostnames and the services they route to',
      load: () => import('./commands/gateway/hosts.ts'),
    },
    {
      name: 'certs',
      usage: '[options]',
      summary: 'Manage TLS certificates for hosts',
      load: () => import('./commands/gateway/certs.ts'),
    },
    {
      name: 'gateways',
      usage: '[options]',
      summary: "Manage gateways (the cluster's reverse proxies)",
      load: () => import('./commands/gateway/gateways.ts'),
    },
    {
      name: 'zones',
      usage: '[options]',
      summary: 'Manage DNS records automatically',
      load: () => import('./commands/gateway/zones.ts'),
    },
  ],
  'Manage data:': [
    {
      name: 'volumes',
      usage: '[options]',
      summary: 'List all data with its node, size and last backup',
      load: () => import('./commands/data/volumes.ts'),
    },
    {
      name: 'backups',
      usage: '[options] [name]',
      summary: 'Back up and restore the data of services',
      load: () => import('./commands/backups/backups.ts'),
    },
    {
      name: 'data',
      usage: '[options] [service]',
      summary: 'List, restore or delete unused data; export or import data',
      load: () => import('./commands/data/data.ts'),
    },
    {
      name: 'move',
      usage: '[options] <service> <node>',
      summary: 'Move a project or service and its data to another node',
      load: () => import('./commands/deploy/move.ts'),
    },
  ],
  'Manage the cluster:': [
    {
      name: 'nodes',
      usage: '[options]',
      summary: 'List, approve and remove nodes',
      load: () => import('./commands/machines/nodes.ts'),
    },
    {
      name: 'token',
      usage: '',
      summary: 'Manage join tokens',
      load: () => import('./commands/cluster/token.ts'),
    },
    {
      name: 'drain',
      usage: '[options] <node>',
      summary: 'Move all deployed services off a node',
      load: () => import('./commands/machines/drain.ts'),
    },
    {
      name: 'undrain',
      usage: '[options] <node>',
      summary: 'Allow services to be placed on a drained node again',
      load: () => import('./commands/machines/undrain.ts'),
    },
    {
      name: 'upgrade',
      usage: '[options] [file]',
      summary: 'Upgrade P2P Core or Node.js on the nodes',
      load: () => import('./commands/machines/upgrade.ts'),
    },
    {
      name: 'coordinators',
      usage: '[options]',
      summary: 'List, add and remove coordinators for high availability',
      load: () => import('./commands/cluster/coordinators.ts'),
    },
    {
      name: 'recovery',
      usage: '[options]',
      summary: 'Review and confirm the cluster state after a restore',
      load: () => import('./commands/cluster/recovery.ts'),
    },
  ],
  'Control access:': [
    {
      name: 'account',
      usage: '[options]',
      summary: 'Show your account or set up a second factor',
      load: () => import('./commands/access/account.ts'),
    },
    {
      name: 'users',
      usage: '[options]',
      summary: 'Manage users and service accounts',
      load: () => import('./commands/access/users.ts'),
    },
    {
      name: 'audit',
      usage: '[options]',
      summary: 'Show the audit log and verify its integrity',
      load: () => import('./commands/access/audit.ts'),
    },
    {
      name: 'ca',
      usage: '',
      summary: "Show or rotate the cluster's certificate authority",
      load: () => import('./commands/cluster/ca.ts'),
    },
    {
      name: 'acme',
      usage: '',
      summary: 'Manage credentials for ACME clients such as lego and certbot',
      load: () => import('./commands/gateway/acme.ts'),
    },
  ],
  'Write TypeScript services:': [
    {
      name: 'dev',
      usage: '[options] [directory]',
      summary: 'Run services on a development node and reload them on every save',
      load: () => import('./commands/develop/dev.ts'),
    },
    {
      name: 'test',
      usage: '[options] [directory]',
      summary: "Run a service's tests",
      load: () => import('./commands/develop/test.ts'),
    },
    {
      name: 'call',
      usage: '[options] [method] [parameters...]',
      summary: 'Call a service method',
      load: () => import('./commands/services/call.ts'),
    },
    {
      name: 'types',
      usage: '[options] [services...]',
      summary: "Generate TypeScript types for a project's services and events",
      load: () => import('./commands/develop/types.ts'),
    },
    {
      name: 'tasks',
      usage: '[options]',
      summary: 'Find, inspect, retry, signal and cancel tasks',
      load: () => import('./commands/services/tasks.ts'),
    },
  ],
  'Troubleshoot:': [
    {
      name: 'doctor',
      usage: '[options]',
      summary: 'Diagnose problems with this machine or a node configuration',
      load: () => import('./commands/machines/doctor.ts'),
    },
    {
      name: 'ping',
      usage: '[options] <node>',
      summary: 'Show the network path and round-trip time between two nodes',
      load: () => import('./commands/machines/ping.ts'),
    },
    {
      name: 'gossip',
      usage: '[options]',
      summary: "Show a node's gossip statistics",
      load: () => import('./commands/machines/gossip.ts'),
    },
    {
      name: 'support-bundle',
      usage: '[options]',
      summary: 'Collect diagnostics into an archive',
      load: () => import('./commands/monitoring/support-bundle.ts'),
    },
  ],
  'This machine:': [
    {
      name: 'service',
      usage: '',
      summary: "Run this machine's node as a system service",
      load: () => import('./commands/machines/service.ts'),
    },
    {
      name: 'config',
      usage: '',
      summary: 'Validate a config file or list the available keys',
      load: () => import('./commands/machines/config.ts'),
    },
    {
      name: 'storage',
      usage: '',
      summary: 'Verify, back up, restore, repair or rekey the vault',
      load: () => import('./commands/cluster/storage.ts'),
    },
    {
      name: 'plot',
      usage: '',
      summary: 'Manage the key file that unlocks the vault',
      load: () => import('./commands/develop/plot.ts'),
    },
  ],
}
