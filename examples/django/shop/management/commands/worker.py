import signal
import threading

from django.core.management.base import BaseCommand
from django.db import OperationalError, connection, transaction
from django.utils import timezone

from shop.models import Order


class Command(BaseCommand):
    help = "Ships new orders until it is stopped."

    def handle(self, *args, **options):
        stopped = threading.Event()
        signal.signal(signal.SIGTERM, lambda *_: stopped.set())
        while not stopped.is_set():
            try:
                self.ship_orders()
            except OperationalError as error:
                self.stderr.write(f"The database is not available: {error}")
                connection.close()
            stopped.wait(1)

    @transaction.atomic
    def ship_orders(self):
        # The row locks let several workers, also of different releases, share the orders.
        waiting = Order.objects.filter(shipped_at=None).select_for_update(skip_locked=True)
        for order in waiting[:100]:
            order.shipped_at = timezone.now()
            order.save(update_fields=["shipped_at"])
            self.stdout.write(f"Shipped order {order.id}.")
