from django.conf import settings
from django.db import connection
from django.http import HttpResponse, JsonResponse
from django.views.decorators.http import require_POST

from shop.models import Order


def summary(request):
    shipped = Order.objects.filter(shipped_at__isnull=False).count()
    return JsonResponse({"release": settings.RELEASE, "orders": Order.objects.count(), "shipped": shipped})


@require_POST
def create_order(request):
    item = request.POST.get("item")
    if not item:
        return JsonResponse({"error": "The field item is required."}, status=400)
    order = Order.objects.create(item=item)
    return JsonResponse({"release": settings.RELEASE, "id": order.id}, status=201)


def ready(request):
    """A task that cannot log in to the database gets no requests, and fails its deployment."""
    connection.ensure_connection()
    return HttpResponse("ready\n")
