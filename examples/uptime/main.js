import { hostname, loadavg, uptime } from 'node:os'
import { defineService, method, z } from 'p2p-core/service'

const Report = z.object({
  hostname: z.string(),
  since: z.iso.datetime().describe('When the machine booted'),
  days: z.number(),
  load: z.number().describe('One-minute load average'),
})

export default defineService({
  name: 'uptime',
  version: '1.0.0',
  description: 'Reports machine uptime',
  methods: {
    report: method({
      description: 'Returns the uptime of this machine',
      public: true,
      requiredRole: 'viewer',
      params: z.strictObject({}),
      result: Report,
      cacheTtlMs: 1_000,
      sharedCache: true,
      handler() {
        const seconds = uptime()
        return {
          hostname: hostname(),
          since: new Date(Date.now() - seconds * 1_000).toISOString(),
          days: Math.round(seconds / 8_640) / 10,
          load: loadavg()[0],
        }
      },
    }),
    compare: method({
      description:
        'Queries several nodes in parallel and sorts them by uptime, longest first. Failed nodes are listed with the reason',
      public: true,
      requiredRole: 'viewer',
      params: z.strictObject({ nodes: z.array(z.string()).min(1).max(50) }),
      result: z.object({
        reports: z.array(Report.extend({ node: z.string() })),
        failed: z.array(z.object({ node: z.string(), code: z.string(), reason: z.string() })),
      }),
      async handler({ nodes }, call) {
        const { proxy } = call.service
        const results = await Promise.allSettled(
          nodes.map((node) => proxy.uptime[node].report({}, { timeoutMs: 5_000 })),
        )
        const reports = []
        const failed = []
        for (const [i, { status, value, reason }] of results.entries()) {
          if (status === 'fulfilled') reports.push({ node: nodes[i], ...value })
          else failed.push({ node: nodes[i], code: reason.code, reason: reason.message })
        }
        reports.sort((a, b) => a.since.localeCompare(b.since))
        return { reports, failed }
      },
    }),
  },
  initialize(service) {
    service.logger.info('Uptime service started', { days: Math.floor(uptime() / 86_400) })
  },
})
