# A backlog of ten times the server's memory budget, pushed and then processed by Sidekiq.
# scripts/check backlog runs this.

require "sidekiq/cli"
require "sidekiq/launcher"
require "zlib"

BUDGET = Integer(ENV.fetch("FERRICSTORE_MAX_MEMORY"))
PAYLOAD_BYTES = 8000
BATCH = 100
JOBS = (10 * BUDGET / PAYLOAD_BYTES / BATCH + 1) * BATCH
# Only a queue that is stuck goes this long without a job.
STALL_SECONDS = 60

Sidekiq.logger.level = Logger::ERROR
Sidekiq.options.merge!(concurrency: 10, queues: ["default"])
Sidekiq.configure_server do |config|
  config.redis = { url: "redis://127.0.0.1:#{ENV.fetch('SERVER_PORT')}/0" }
end
Redis.silence_deprecations = true
$stdout.sync = true

DONE = Queue.new

class Report
  include Sidekiq::Worker

  def perform(number, payload, checksum)
    DONE << (Zlib.crc32(payload) == checksum ? number : -1)
  end
end

def check(condition, message)
  return if condition

  warn "backlog: #{message}"
  exit!(false)
end

def info
  Sidekiq.redis(&:info)
end

def peak_memory
  File.read("/proc/#{info.fetch('process_id')}/status")[/VmHWM:\s+(\d+)/, 1].to_i << 10
end

def timed(what)
  began = Process.clock_gettime(Process::CLOCK_MONOTONIC)
  yield
  seconds = Process.clock_gettime(Process::CLOCK_MONOTONIC) - began
  puts "#{what} #{JOBS} jobs, #{(JOBS / seconds).round} a second"
end

def push
  (0...JOBS).each_slice(BATCH) do |numbers|
    Report.perform_bulk(numbers.map do |number|
      payload = Random.bytes(PAYLOAD_BYTES / 2).unpack1("H*")
      [number, payload, Zlib.crc32(payload)]
    end)
  end
end

def work
  Sidekiq::Launcher.new(Sidekiq.options).run
  seen = 0
  stalled = 0
  while DONE.size < JOBS
    sleep 0.1
    stalled = DONE.size == seen ? stalled + 0.1 : 0
    seen = DONE.size
    check(stalled < STALL_SECONDS, "no progress after #{seen} of #{JOBS} jobs")
  end
end

def queued
  Sidekiq.redis { |redis| redis.llen("queue:default") }
end

empty = peak_memory
timed("pushed") { push }
check(queued == JOBS, "#{queued} jobs are queued, not #{JOBS}")
check(info.fetch("data_bytes").to_i >= 10 * BUDGET, "the backlog is below ten times the budget")
timed("processed") { work }
done = Array.new(DONE.size) { DONE.pop }
check(done.sort == (0...JOBS).to_a, "jobs were lost, repeated or changed")
check(queued.zero?, "#{queued} jobs are left")
growth = (peak_memory - empty).fdiv(BUDGET)
puts "peak memory above an empty server: #{growth.round(2)} times the budget"
check(growth <= 2, "that is more than twice the budget")
exit!(true)
