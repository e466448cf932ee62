import { BaseService, type MethodCall, serviceMethod, type ServiceProxy, z } from 'p2p-core/service'
import { Disks, disks } from './disks.ts'
import { Network, network } from './network.ts'
import { Processes, processes } from './processes.ts'
import { Summary, summary } from './summary.ts'

const None = z.object({})
const Top = z.object({ top: z.number().int().min(1).max(100).default(10).describe('Number of processes in each list') })

/** Reports machine inventory on demand. It is read-only and starts no processes. */
export class Run extends BaseService {
  static readonly SERVICE_NAME = 'inventory'

  constructor(serviceName: string, proxyClient?: ServiceProxy) {
    super(serviceName, proxyClient)
    this.info.version = '1.0.0'
    this.info.description = 'Reports the operating system, CPU, memory, disks, network and processes of this machine.'
  }

  @serviceMethod({
    description: 'Operating system, CPU, memory, uptime and software of this machine',
    public: true,
    requiredRole: 'viewer',
    params: None,
    result: Summary,
    cacheTtlMs: 5_000,
    sharedCache: true,
  })
  summary() {
    return summary()
  }

  @serviceMethod({
    description: 'File systems of this machine and their usage',
    public: true,
    requiredRole: 'viewer',
    params: None,
    result: Disks,
    cacheTtlMs: 5_000,
    sharedCache: true,
  })
  disks() {
    return disks()
  }

  @serviceMethod({
    description: 'Network interfaces with their addresses and traffic, default gateways and DNS servers',
    public: true,
    requiredRole: 'viewer',
    params: None,
    result: Network,
    cacheTtlMs: 2_000,
    sharedCache: true,
  })
  network() {
    return network()
  }

  @serviceMethod({
    description: 'Top processes by CPU and memory usage (Linux only)',
    public: true,
    requiredRole: 'operator',
    params: Top,
    result: Processes,
    cacheTtlMs: 2_000,
    sharedCache: true,
  })
  processes({ top }: z.infer<typeof Top>, call: MethodCall) {
    return processes(top, call.signal)
  }
}
