from django.urls import path

from shop import views

urlpatterns = [
    path("", views.summary),
    path("orders", views.create_order),
    path("ready", views.ready),
]
