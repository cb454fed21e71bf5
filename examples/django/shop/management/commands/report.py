from datetime import timedelta

from django.core.management.base import BaseCommand
from django.utils import timezone

from shop.models import Order


class Command(BaseCommand):
    help = "Prints the number of orders of the last 24 hours."

    def handle(self, *args, **options):
        orders = Order.objects.filter(created_at__gte=timezone.now() - timedelta(days=1))
        self.stdout.write(f"Orders in the last 24 hours: {orders.count()}")
