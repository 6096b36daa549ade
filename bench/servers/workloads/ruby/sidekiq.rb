# Jobs of Sidekiq: pushed one by one, then processed by ten threads.

require "sidekiq/cli"
require "sidekiq/launcher"

THREADS = 10
SECONDS = Float(ENV.fetch("SECONDS"))
MAX_JOBS = ENV.key?("MAX_JOBS") ? Integer(ENV["MAX_JOBS"]) : Float::INFINITY
STORE = { url: "redis://127.0.0.1:#{ENV.fetch('SERVER_PORT')}/0" }

Sidekiq.logger.level = Logger::ERROR
Sidekiq.options.merge!(concurrency: THREADS, queues: ["default"])
Sidekiq.configure_server { |config| config.redis = STORE }

# The client writes each command of a pipeline separately. How many packets arrive then depends on
# the machine's load, and would change the instructions of a counted job.
module WholePipelines
  def write(command)
    (@unsent ||= []) << build_command(command).b
  end

  def read
    @sock.write(@unsent.slice!(0..).join) unless @unsent.empty?
    super
  end
end
Redis::Connection::Ruby.prepend(WholePipelines) if MAX_JOBS.finite?

class Welcome
  include Sidekiq::Worker

  @done = Queue.new
  class << self
    attr_reader :done
  end

  def perform(_user, _language)
    Welcome.done << true
  end
end

def now
  Process.clock_gettime(Process::CLOCK_MONOTONIC)
end

# Pushes jobs for SECONDS, and says how many.
def push
  Welcome.perform_async(0, "en")
  puts "begin jobs pushed"
  pushed = 0
  finish = now + SECONDS
  while now < finish && pushed < MAX_JOBS
    pushed += 1
    Welcome.perform_async(pushed, "en")
  end
  puts "end #{pushed}"
  pushed + 1
end

# Has them processed for SECONDS, or until there are none.
def work(pushed)
  Sidekiq::Launcher.new(Sidekiq.options).run
  Welcome.done.pop
  begun = Welcome.done.size
  puts "begin jobs processed"
  finish = now + SECONDS
  sleep 0.001 while Welcome.done.size < pushed - 1 && now < finish
  puts "end #{Welcome.done.size - begun}"
end

# What it says of old ways to call it would be most of the work.
Redis.silence_deprecations = true
$stdout.sync = true
work(push)
# The jobs that are left are nobody's.
exit!(true)
