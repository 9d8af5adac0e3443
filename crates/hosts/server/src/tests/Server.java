/** A consumer spins until a producer has finished, as in a lock-free queue. */
public class Server {
  static volatile boolean claimed, published;

  static boolean isPublished() {
    return published;
  }

  public static void main(String[] args) throws Exception {
    new Thread(() -> {
      claimed = true;
      // This stands in for a preemption.
      java.util.concurrent.locks.LockSupport.parkNanos(1_000_000);
      published = true;
    }).start();

    while (!claimed) Thread.yield();
    while (!isPublished()) {}
    System.err.println("ready");
    Thread.sleep(Long.MAX_VALUE);
  }
}
